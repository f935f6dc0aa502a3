// Package access reads who may use the embedded NATS server, and for what: the file of `coordd serve --nats-users`.
//
// It promises: a user may publish and subscribe to exactly what the service's own table of subjects says that its file
// entry needs, and to its private inboxes; a file that is wrong, or that others can read, is refused with an error that
// says what to do. What is left out is not permitted.
//
// It asks of its caller to give all members the same users: a client may connect to any of them.
//
// NATS checks each message, so that nothing here runs while clients ask. The rules are those of "Clients" in the
// project's security notes.
package access
