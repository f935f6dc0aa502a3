package http_test

import (
	"context"
	"fmt"
	"log"

	peerhttp "github.com/coordd/coordd/pkg/transport/http"
	"github.com/coordd/coordd/pkg/transport/tcp"
)

// This transport also connects to members whose servers support only HTTP/1.1. With
// TCP.Credentials, the transport negotiates HTTP/2 with the other members.
func ExampleVersionPolicy() {
	peers, err := peerhttp.New(peerhttp.Config{
		TCP:           tcp.Config{Listen: "127.0.0.1:0"},
		Version:       peerhttp.Version2,
		VersionPolicy: peerhttp.VersionOrLower,
	})
	if err != nil {
		log.Fatal(err)
	}
	// Pass peers to a node (package node) as its transport here.
	fmt.Println(peers.Close(context.Background()))
	// Output: <nil>
}
