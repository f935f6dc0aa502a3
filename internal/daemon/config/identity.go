package config

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/coordd/coordd/pkg/raft/storage/badgerlog"
)

// dataDirSuffix is appended to the member name to form the default data directory.
const dataDirSuffix = ".coordd"

// completeIdentity determines the member name, cluster name and data directory. Names stored in the
// data directory take precedence over the host name, which can change between starts, as it does in
// containers.
func (c *Config) completeIdentity() error {
	host, err := os.Hostname()
	host, _, _ = strings.Cut(host, ".")
	if c.Name == "" && c.DataDir == "" {
		if err := checkRenamedHost(host); err != nil {
			return err
		}
		c.DataDir = host + dataDirSuffix
	}
	if c.DataDir == "" {
		c.DataDir = c.Name + dataDirSuffix
	}
	if id, err := badgerlog.Identify(c.DataDir); err == nil { // startup reports any error later
		if c.Name == "" && id.MemberName != host {
			c.AdoptedOnHost = host
		}
		orDefault(&c.Name, id.MemberName)
		orDefault(&c.Cluster, id.ClusterName)
	}
	if c.Name == "" && err != nil {
		return Errorf("name", "not set, and the host name is unavailable: %w", err)
	}
	orDefault(&c.Name, host)
	orDefault(&c.Cluster, DefaultCluster)
	if err := CheckNames(c.Name, c.Cluster); err != nil {
		return err
	}
	if len(c.Peers) > 0 && c.Peer(c.Name) == nil && len(c.Join) == 0 {
		return Errorf("name",
			"%q is not listed in --peers (%s): correct the name, or add --join to join the cluster as a new member",
			c.Name, strings.Join(c.peerNames(), ", "))
	}
	if c.Standby && len(c.Peers) == 0 && len(c.Join) == 0 {
		return Errorf("standby", "requires --peers or --join: a single node must be eligible to become leader")
	}
	return nil
}

// CheckNames validates the values of --name and --cluster.
func CheckNames(name, cluster string) error {
	if !validName.MatchString(name) {
		return Errorf("name", "invalid member name %q: must be 1 to 64 characters from A-Z a-z 0-9 _ -", name)
	}
	if !validName.MatchString(cluster) {
		return Errorf("cluster", "invalid cluster name %q: must be 1 to 64 characters from A-Z a-z 0-9 _ -", cluster)
	}
	return nil
}

// checkRenamedHost prevents a renamed host from bootstrapping an empty member next to the directory
// that it used under its old name.
func checkRenamedHost(host string) error {
	if _, err := badgerlog.Identify(host + dataDirSuffix); !errors.Is(err, badgerlog.ErrNoDirectory) {
		return nil
	}
	entries, err := os.ReadDir(".")
	if err != nil {
		return Errorf("name",
			"not set, and the search for a data directory of an earlier host name failed: %w; set --name or --data-dir",
			err)
	}
	var options []string
	for _, entry := range entries {
		dir := entry.Name()
		if !strings.HasSuffix(dir, dataDirSuffix) || entry.Type().IsRegular() {
			continue
		}
		switch id, err := badgerlog.Identify(dir); {
		case errors.Is(err, badgerlog.ErrNoDirectory):
		case err != nil:
			return Errorf("name",
				"not set, and %s may hold this host's member under an earlier host name: %w; set --name or --data-dir",
				dir, err)
		case id.MemberName+dataDirSuffix == dir:
			options = append(options, fmt.Sprintf("--name %s resumes the member in %s", id.MemberName, dir))
		}
	}
	if len(options) == 0 {
		return nil
	}
	slices.Sort(options)
	return Errorf("name",
		"not set, and no data directory matches the host name %q: %s; --name %s creates a new, empty member",
		host, strings.Join(options, ", "), host)
}
