package health

import (
	"fmt"
	"slices"
	"time"
)

// Code identifies a kind of problem. The values are part of the JSON status.
type Code string

// A quorum cannot rely on a member with one of these problems.
const (
	Unreachable     Code = "unreachable"
	NoStatus        Code = "no_status" // the member may be healthy
	Removed         Code = "removed"
	Rejected        Code = "rejected"
	Uninitialized   Code = "uninitialized"
	DiskFull        Code = "disk_full"
	DiskStalled     Code = "disk_stalled"
	DiskUnreadable  Code = "disk_unreadable"
	NoLeaderContact Code = "no_leader_contact"
	Recovering      Code = "recovering"
	Behind          Code = "behind"
	NoNATS          Code = "no_nats"
	Stopping        Code = "stopping" // planned, so the member is not broken
)

// A member with only these problems still counts toward a quorum.
const (
	PartlyRejected   Code = "partly_rejected" // the member has a leader, but another peer rejects it
	NoLink           Code = "no_link"
	CommitsStalled   Code = "commits_stalled" // on the leader, where any member may be the cause
	Diverged         Code = "diverged"
	Disputed         Code = "disputed"
	BadCertificates  Code = "bad_certificates"
	BadAccessFiles   Code = "bad_access_files" // the users file or a token file
	BadConfiguration Code = "bad_configuration"
	StartUnchecked   Code = "start_unchecked"
	NATSDenied       Code = "nats_denied" // with NoNATS if locks need the subscription
	NATSShared       Code = "nats_shared"
)

// disqualifies reports whether a quorum cannot rely on a member with this problem.
func (c Code) disqualifies() bool {
	tolerated := []Code{PartlyRejected, NoLink, CommitsStalled, Diverged, Disputed, BadCertificates, BadAccessFiles,
		BadConfiguration, StartUnchecked, NATSDenied, NATSShared}
	return !slices.Contains(tolerated, c)
}

// Problem is one finding about a node.
type Problem struct {
	Member string `json:"member"`
	Code   Code   `json:"code"`
	// Text begins with the member's name, and has no final period.
	Text string `json:"text"`
	// Advice consists of sentences, and ends with a colon if Command is set.
	Advice  string `json:"advice,omitempty"`
	Command string `json:"command,omitempty"`
}

// LoginsUntested is the login warning of a node that has just started.
const LoginsUntested = "anonymous access is not tested yet"

type remedy struct{ advice, command string }

const checkCluster = "coordd check cluster"

var remedies = map[Code]remedy{
	Unreachable:     {"Start any stopped node. If a node is running, run this on its host:", "coordd check"},
	NoStatus:        {"If this persists, run this on its host:", "coordd check"},
	Removed:         {"The node can rejoin with an empty data directory and --join.", ""},
	DiskFull:        {"Free up space or inodes outside the data directory, or enlarge the volume.", ""},
	DiskStalled:     {"To measure the disk, run this on its host:", "coordd check disk"},
	DiskUnreadable:  {"Run this on its host:", "coordd check"},
	NoLeaderContact: {"Check its peer connections in both directions:", checkCluster},
	Recovering:      {"The node returns to normal once it has caught up.", ""},
	Behind:          {"If this persists, check the node's disk, CPU and network.", ""},
	NoNATS:          {"Check its NATS routes, or the external NATS server:", checkCluster},
	NATSDenied:      {"Correct the NATS permissions or limits of the node's user. The node then recovers.", ""},
	NATSShared:      {"Remove the conflict: the other side can respond to clients during an outage.", ""},
	NoLink:          {"The next leader may need that connection. For details, run:", checkCluster},
	CommitsStalled:  {"Check the disks and the network:", checkCluster},
	Diverged:        {"Replace this member. For the steps, run:", checkCluster},
	Disputed:        {"For details, run:", checkCluster},
	BadCertificates: {"Correct the files before the node restarts.", ""},
	BadAccessFiles: {"The previous credentials remain in force. " +
		"Find the error in the node's log, and correct the file before the node restarts.", ""},
	BadConfiguration: {"Find the error in the node's log, and correct the cause before the node restarts.", ""},
	StartUnchecked:   {"If this persists, check the file systems that hold the node's configuration and data.", ""},
}

// report adds a problem. The text follows the member's name.
func (m *Member) report(code Code, format string, args ...any) {
	r := remedies[code]
	m.Problems = append(m.Problems, Problem{
		Member:  m.Name,
		Code:    code,
		Text:    m.Name + " " + fmt.Sprintf(format, args...),
		Advice:  r.advice,
		Command: r.command,
	})
}

// The limits of a healthy member.
const (
	// MinFreeBytes is the log's reserve, plus a batch that waits for space.
	MinFreeBytes = 32 << 20
	// MaxLag is the number of committed entries that a member may lack, or have left to apply.
	MaxLag = 10_000
	// MaxDelay is the time in which a member must store a committed entry.
	MaxDelay = 2 * time.Second
	// MaxLinkDelay is the time in which a member must respond to another member's probe.
	MaxLinkDelay = 500 * time.Millisecond
)
