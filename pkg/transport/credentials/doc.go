// Package credentials authenticates the nodes of a cluster. Each member has a certificate signed by
// the cluster's certificate authority (CA).
//
// # Names
//
// A certificate's identity is exactly one URI with the scheme coordd: coordd://CLUSTER/MEMBER for a
// member, or coordd://CLUSTER/client/NAME for a client. Members ignore host names and common names,
// so a member keeps its certificate when it moves. SPIFFE identifies workloads in the same way.
//
// # Guarantees
//
// Load rejects unusable files with an error that includes the remedy. All listeners of a node
// (Peers, Clients) apply the same checks to a presented certificate: it must be signed by a trusted
// CA, be currently valid, and belong to this cluster. Only TLS 1.3 is supported. etcd's advisory
// GHSA-3wh4-j44w-pg92 shows the risk of one listener being less strict than the others.
//
// Reload and Watch load new files without a restart. New handshakes use the new files, and
// established connections stay open. Invalid files are ignored, and State reports the reason.
// Rotate a CA in three steps, each on all members: install a bundle with both CAs, install new
// certificates, then remove the old CA from the bundle.
//
// # Caller responsibilities
//
// For each connection, the caller must compare the member in the certificate (NameOf) with the
// identity that the peer claims and with the cluster configuration, as package tcp does. The
// package has no revocation list; this comparison is what excludes removed members.
//
// Authority issues certificates for tests and for deployments without an existing CA.
package credentials
