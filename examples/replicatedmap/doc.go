// Replicatedmap is a key-value map replicated across several processes. The program is built
// directly on package node and serves as a tutorial and a playground.
//
// Start a cluster in three terminals:
//
//	go run ./examples/replicatedmap tcp 3262
//	go run ./examples/replicatedmap tcp 3263
//	go run ./examples/replicatedmap tcp 3264
//
// Each process prints the leader, the missing members and the commands that it applies. The leader
// increments the key playground/counter every two seconds (--write-interval), so every terminal
// shows replication. Press Ctrl-C in the leader's terminal to watch an election. To keep the state
// across restarts, pass a directory as the third argument:
//
//	go run ./examples/replicatedmap tcp 3262 node1
//	go run ./examples/replicatedmap tcp 3263 node2
//	go run ./examples/replicatedmap tcp 3264 node3
//
// To run all three members in one process, with or without a directory:
//
//	go run ./examples/replicatedmap mem
//	go run ./examples/replicatedmap mem nodes
//
// # Transports
//
// Replace tcp with udp to send small messages as datagrams, or with http to send all messages in
// HTTP request bodies. Append +ssl to use mutual TLS with throwaway certificates:
//
//	go run ./examples/replicatedmap tcp+ssl 3262
//
// The first member creates a CA in the user's cache directory (--tls-dir), and each member issues
// its own certificate at startup. You can delete the directory once all members have stopped.
//
// To use your own certificates, set --tls-cert, --tls-key and --tls-ca; tcp+tls, udp+tls and
// http+tls require these flags. Issue the certificates for the cluster "replicatedmap" with package
// credentials or with "coordd pki". A member's name is "node-" followed by its port:
//
//	coordd pki init --cluster replicatedmap
//	coordd pki issue --name node-3262
//
// # Bootstrap and membership
//
// The cluster bootstraps from a static member list: ports 3262, 3263 and 3264 on localhost, unless
// --members overrides them. A member's ID is its port. Unlike joining a seed node, a static list
// lets the three nodes start in any order. The first election needs all three; afterwards, any two
// form a quorum. A fourth member, which is not in the list, joins through any running member:
//
//	go run ./examples/replicatedmap tcp 3265 node4 --join 3262
//
// Once a directory contains a log, the node ignores the list and --join, and uses the stored
// configuration.
//
// A member without a directory loses its log on exit, and restarts as a new incarnation. The
// library rejects that incarnation until an operator replaces the member. Here the leader does so
// itself whenever a member returns with an empty log, unless the leader runs with --no-replace. The
// other members must still form a quorum, so restart one member at a time.
//
// # HTTP API
//
// Each member serves HTTP on its port + 1000, unless --http overrides the port:
//
//	curl -X PUT --data Vienna http://127.0.0.1:4262/map/city -L
//	curl http://127.0.0.1:4263/map/city
//	curl http://127.0.0.1:4264/map/city?read=stale
//	curl -X PUT -H Client:me -H Sequence:1 --data Graz http://127.0.0.1:4262/map/city -L
//	curl -X DELETE http://127.0.0.1:4262/map/city -L
//	curl http://127.0.0.1:4262/members
//	curl -X POST http://127.0.0.1:4262/resign
//	curl -X POST http://127.0.0.1:4262/snapshot
//	curl -X POST http://127.0.0.1:4262/members/3264/replace -L
//	curl -X DELETE http://127.0.0.1:4262/members/3265 -L
//
// Reads are linearizable on every member. Followers redirect writes to the leader; -L makes curl
// follow the redirect.
//
// # Source files
//
// map.go contains the state machine and its commands, snapshot.go its snapshots, member.go startup
// and shutdown, http.go the HTTP API, transport.go the transport setup, events.go the terminal
// output, and main.go the command line. Only a playground needs playground.go, replace.go and
// certificates.go. The HTTP API has no TLS or authentication, so the program listens only on the
// loopback address.
package main
