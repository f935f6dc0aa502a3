package server_test

import (
	"context"
	"log"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/pkg/server"
)

// Finish an upgrade once all members run the new program. Earlier releases then reject the data.
func ExampleServer_Client_finishUpgrade() {
	ctx := context.Background()
	node, err := server.Start(ctx, server.Config{DataDir: "data"})
	if err != nil {
		log.Fatal(err)
	}
	defer node.Stop(ctx)
	c, err := node.Client(ctx)
	if err != nil {
		log.Print(err)
		return
	}

	var reply coorddv1.UpgradeFinishReply
	err = c.Operator().Do(ctx, "upgrade.finish", "", &coorddv1.UpgradeFinishRequest{}, &reply)
	if err != nil {
		log.Print(err)
	} else if warning := reply.GetWarning(); warning != "" {
		log.Print(warning)
	}
}
