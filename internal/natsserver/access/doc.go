// Package access reads who may use the embedded NATS server, and for what: the file of `coordd serve --nats-users`.
//
// It promises: a user may publish and subscribe to exactly the rows of verb.Subjects that the
// user's entry requires, and to private inboxes. Everything else is denied. Load rejects a file that
// is invalid or readable by other users, with an error that names the remedy.
//
// It asks of its caller to give all members the same users: a client may connect to any of them.
//
// NATS checks each message, so that nothing here runs while clients ask. The rules are those of "Clients" in the
// project's security notes.
package access
