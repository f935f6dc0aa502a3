package cli

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/coordd/coordd/internal/base/files"
	"github.com/coordd/coordd/internal/base/yamlfile"
	"github.com/coordd/coordd/internal/daemon/config"
	"github.com/coordd/coordd/internal/raft/memberplan"
)

// observedKeys are the other keys that `coordd member ls` prints. They are ignored, so that its
// output is a valid member list.
var observedKeys = []string{"id", "leader", "reachable", "metadata"}

// maxListedMembers bounds the validation of a member list, which takes cubic time.
const maxListedMembers = 1000

// readMemberList reads the file of `member apply`.
func readMemberList(path string) ([]memberplan.Member, error) {
	text, err := readInput(path)
	if err != nil {
		return nil, err
	}
	members, err := parseMemberList(files.DecodeText(text))
	if err != nil {
		if path == dash {
			path = "standard input"
		}
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return members, nil
}

// parseMemberList parses YAML or JSON. It is strict, because a member that it skipped would be
// removed from the cluster.
func parseMemberList(text []byte) (members []memberplan.Member, err error) {
	doc, dec, err := yamlfile.Parse(text)
	if err != nil {
		return nil, err
	}
	if err := dec.Decode(new(yaml.Node)); !errors.Is(err, io.EOF) {
		return nil, errors.New("text follows the first YAML document: list all members in one document")
	}
	var entries []*yaml.Node
	if len(doc.Content) > 0 && doc.Content[0].Tag != "!!null" {
		top, err := mappingOf(doc.Content[0], []string{"members"}, nil)
		if err != nil {
			return nil, err
		}
		if list := top["members"]; list != nil && list.Tag != "!!null" {
			if list.Kind != yaml.SequenceNode {
				return nil, fmt.Errorf("line %d: members must be a list", list.Line)
			}
			entries = list.Content
		}
	}
	if len(entries) == 0 {
		return nil, errors.New(
			"the member list is empty: list every member under the key members, as `coordd member ls -o yaml` does")
	}
	if len(entries) > maxListedMembers {
		return nil, fmt.Errorf("too many members: %d exceeds the limit of %d", len(entries), maxListedMembers)
	}
	var peers []string
	for _, entry := range entries {
		m, err := parseMember(entry)
		if err != nil {
			return nil, err
		}
		// The rules of --peers apply: valid and unique names and addresses.
		peers = append(peers, m.Name+"="+m.Address)
		if _, err := config.ParsePeers(peers); err != nil {
			return nil, fmt.Errorf("line %d: %w", entry.Line, errors.Unwrap(err))
		}
		members = append(members, m)
	}
	return members, nil
}

func parseMember(entry *yaml.Node) (m memberplan.Member, err error) {
	fields, err := mappingOf(entry, []string{"name", "address", "role"}, observedKeys)
	if err != nil {
		return m, err
	}
	text := func(key string) string {
		if n := fields[key]; n != nil && n.Kind == yaml.ScalarNode && n.Tag != "!!null" {
			return strings.TrimSpace(n.Value)
		}
		return ""
	}
	m = memberplan.Member{Name: text("name"), Address: text("address"), Role: memberplan.Voter}
	if fields["role"] != nil {
		m.Role = memberplan.Role(text("role"))
	}
	switch {
	case m.Name == "" || m.Address == "":
		return m, fmt.Errorf("line %d: a member requires a name and an address", entry.Line)
	case m.Role != memberplan.Voter && m.Role != memberplan.Standby && m.Role != memberplan.Learner:
		return m, fmt.Errorf("line %d: invalid role %q: must be one of voter, standby, learner",
			fields["role"].Line, m.Role)
	}
	return m, nil
}

// mappingOf returns the values of a YAML mapping, and rejects unknown and repeated keys.
func mappingOf(n *yaml.Node, keys, ignored []string) (map[string]*yaml.Node, error) {
	known := strings.Join(keys, ", ")
	if n.Kind != yaml.MappingNode {
		return nil, fmt.Errorf("line %d: expected a mapping with the %s %s",
			n.Line, plural(len(keys), "key", "keys"), known)
	}
	values := make(map[string]*yaml.Node)
	for pair := range slices.Chunk(n.Content, 2) {
		switch key := pair[0]; {
		case !slices.Contains(keys, key.Value) && !slices.Contains(ignored, key.Value):
			return nil, fmt.Errorf("line %d: unknown key %q: expected %s", key.Line, key.Value, known)
		case values[key.Value] != nil:
			return nil, fmt.Errorf("line %d: key %q appears twice", key.Line, key.Value)
		default:
			values[key.Value] = pair[1]
		}
	}
	return values, nil
}
