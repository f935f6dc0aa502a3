package jobstates

import (
	"bytes"
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/internal/protocol/version"
	"github.com/coordd/coordd/internal/service/handler"
	"github.com/coordd/coordd/internal/service/missed"
	"github.com/coordd/coordd/pkg/idgen"
)

const namespace = "default"

// cluster is the product's state machine and request handlers, without replication. Its methods
// panic with a failure, which Run recovers.
type cluster struct {
	handler.Node // the job verbs call only the methods below

	machine machine.Replica
	missed  missed.Counter
	term    uint64
	born    time.Time
	now     time.Time
}

type failure string

func (c *cluster) fail(format string, args ...any) {
	at := fmt.Sprintf("%s (second %d): ", c.now.Format(time.RFC3339), c.now.Sub(c.born)/time.Second)
	panic(failure(at + fmt.Sprintf(format, args...)))
}

func (c *cluster) must(operation string, err error) {
	if err != nil {
		c.fail("%s returned %v, want success", operation, err)
	}
}

func newCluster(now time.Time) *cluster {
	c := &cluster{machine: machine.NewReplica(), born: now, now: now, term: 1}
	c.mustApply(machine.Command{Kind: machine.KindInit, Body: &machine.Init{Domain: 1}})
	c.elect()
	c.mustApply(machine.Command{Kind: machine.KindEnableJobs})
	return c
}

func (c *cluster) ClusterID() string                   { return "" }
func (c *cluster) Supports(machine.Kind) bool          { return true }
func (c *cluster) WallClock() (time.Time, idgen.Clock) { return c.now, idgen.Clock{} }

func (c *cluster) clusterTime() int64 { return int64(c.now.Sub(c.born) + time.Second) }

func (c *cluster) elect() {
	c.term++
	c.mustApply(machine.Command{Kind: machine.KindServing, Body: &machine.Serving{ElectionTimeout: int64(time.Second)}})
}

func (c *cluster) finishUpgrade() {
	c.mustApply(machine.FinishCommand(version.Current))
	secret := bytes.Repeat([]byte{1}, machine.ClusterSecretBytes)
	c.mustApply(machine.Command{Kind: machine.KindSetSecret, Body: &machine.SetSecret{Secret: secret}})
}

func (c *cluster) apply(command machine.Command) machine.Reply {
	data, err := machine.EncodeCommandsAs(machine.CommandVersion, []machine.Command{command})
	c.must("EncodeCommandsAs", err)
	result := c.machine.Apply(machine.Entry{
		Index:   c.machine.Live().Index() + 1,
		Term:    c.term,
		Time:    c.clusterTime(),
		Wall:    c.now.UnixNano(),
		Command: true,
		Data:    data,
	})
	c.must("Apply", result.Err)
	c.missed.Add(result.Missed)
	return result.Replies[0]
}

func (c *cluster) mustApply(command machine.Command) {
	if r := c.apply(command); r.Code != machine.OK {
		c.fail("command of kind %d returned %v %+v, want OK", command.Kind, r.Code, r.Detail)
	}
}

func (c *cluster) read(v *verb.Spec, name string, request proto.Message) proto.Message {
	body, err := proto.Marshal(request)
	c.must("Marshal", err)
	r := handler.Request{Verb: v, Namespace: namespace, Name: name, Now: c.clusterTime()}
	if bad := r.Decode(c, body); bad != nil {
		c.fail("decoding %s returned %v, want success", v.Name, bad)
	}
	response, bad := r.Read(c, c.machine.Live())
	if bad != nil {
		c.fail("%s of %s returned %v, want success", v.Name, name, bad)
	}
	return response
}

func (c *cluster) save() []byte {
	var file bytes.Buffer
	c.must("Save", c.machine.Live().Save(&file))
	return file.Bytes()
}

// load replaces the state with that of a snapshot, which also checks the machine's invariants.
func (c *cluster) load(snapshot []byte) {
	var err error
	c.machine, err = machine.RestoreReplica(bytes.NewReader(snapshot))
	c.must("RestoreReplica", err)
}

// restore does what `coordd restore` does with a backup.
func (c *cluster) restore(backup []byte) {
	c.load(backup)
	c.must("Renew", c.machine.Renew(machine.Renewal{Domain: c.machine.Live().Domain() + 1}))
	c.machine.ResumeJobs(c.now.UnixNano(), missed.Next)
	c.elect()
}
