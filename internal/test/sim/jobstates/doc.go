// Package jobstates checks the states, histories and alerts of jobs against a model that knows which
// runs did their work. The model drives the real state machine and request handlers for hours or days
// of virtual time. The parent package covers replication.
//
// Work that is not done must be reported within the documented bounds, and healthy work never.
// Between an edit or a restore and the next start, the model expects only an alert at the known
// deadline.
package jobstates
