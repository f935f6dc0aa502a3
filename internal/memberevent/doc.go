// Package memberevent turns two states of a cluster's members into the events that lie between them. The leader publishes by it, and
// a watcher finds out by it what it has missed, so that both call a change the same.
package memberevent
