//go:build unix

package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"io"
	"log"
	"os"
	"os/signal"
	"syscall"

	"github.com/coordd/coordd/internal/ports"
	"github.com/coordd/coordd/internal/test/testenv"
)

type node struct {
	Name    string `json:"name"`
	NATSURL string `json:"nats_url"`
	HTTPURL string `json:"http_url"`
}

// keyPair holds the paths of a certificate and its key.
type keyPair struct {
	Cert string `json:"cert,omitempty"`
	Key  string `json:"key,omitempty"`
}

type description struct {
	Profile *testenv.Profile `json:"profile"`
	Proxy   keyPair          `json:"proxy"` // for the test's own servers; empty without TLS
	Nodes   []node           `json:"nodes"`
	Ports   []int            `json:"ports"`
}

func main() {
	binary := flag.String("coordd", "bin/coordd", "the coordd binary")
	dir := flag.String("dir", "", "an existing directory for data, logs and certificates")
	size := flag.Int("nodes", 3, "the number of nodes")
	spare := flag.Int("ports", 0, "the number of ports to reserve for the test")
	profile := flag.String("profile", os.Getenv(testenv.ProfileVariable), "production or plain")
	flag.Parse()
	if *dir == "" {
		log.Fatal("-dir is required")
	}
	if err := run(*binary, *profile, *dir, *size, *spare, flag.Args()); err != nil {
		log.Fatal(err)
	}
}

func run(binary, profile, dir string, size, spare int, flags []string) (err error) {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	defer stop()
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin) // an error also means that the test has ended
		stop()
	}()
	p, err := testenv.NewProfile(profile, dir)
	if err != nil {
		return err
	}
	proxy, err := issueProxyCertificate(p)
	if err != nil {
		return err
	}
	c, err := testenv.NewCluster(binary, p, dir, size, flags...)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Kill()) }()
	if err := c.Start(); err != nil {
		return err
	}
	c.Supervise()
	d := description{Profile: p, Proxy: proxy, Nodes: []node{}}
	d.Ports, err = ports.Free(spare)
	if err != nil {
		return err
	}
	for _, m := range c.Members {
		d.Nodes = append(d.Nodes, node{m.Name, m.NATSURL, m.HTTPURL})
	}
	if err := json.NewEncoder(os.Stdout).Encode(d); err != nil {
		return err
	}
	<-ctx.Done()
	return nil
}

// issueProxyCertificate returns a certificate that clients accept in place of a node's.
func issueProxyCertificate(p *testenv.Profile) (keyPair, error) {
	const unused = "127.0.0.1:0"
	settings, err := p.Settings(testenv.Node{Name: "proxy", NATS: unused, HTTP: unused})
	return keyPair{settings["node-tls-cert"], settings["node-tls-key"]}, err
}
