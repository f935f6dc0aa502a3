// Package memberevent computes the events between two states of the cluster membership. The leader
// uses it to publish events and watchers use it to reconstruct missed ones, so both describe a
// change in the same way.
package memberevent
