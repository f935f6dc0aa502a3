// Package jobstates checks the states, histories and alerts of jobs against a model that knows which
// runs did their work. The model drives the real state machine and request handlers for hours or days
// of virtual time. The parent package covers replication.
package jobstates
