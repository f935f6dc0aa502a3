package client

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/session"
	"github.com/coordd/coordd/internal/protocol/verb"
)

// guestAttempts is the maximum number of sequence numbers that ExecuteIn tries for one command.
const guestAttempts = 100

// SessionRef identifies a session that another process opened and is still using.
type SessionRef struct {
	Session    uint64
	Secret     []byte
	Generation uint64 // number of times the session was resumed
}

// ReleaseIn releases a lock that another process's session holds with the given fence. The session
// stays open.
func (o *Operator) ReleaseIn(
	ctx context.Context, in SessionRef, name string, fence uint64,
) (*coorddv1.LockReleaseReply, error) {
	r := &coorddv1.LockReleaseReply{}
	return r, o.ExecuteIn(ctx, in, verb.LockRelease.Name, name, &coorddv1.LockReleaseRequest{Fence: fence}, r)
}

// ReserveIn reserves the next number from a gapless sequence in a session that another process is
// using.
func (o *Operator) ReserveIn(
	ctx context.Context, in SessionRef, sequence string,
) (*coorddv1.SequenceReserveReply, error) {
	r := &coorddv1.SequenceReserveReply{}
	return r, o.ExecuteIn(ctx, in, verb.IDReserve.Name, sequence, &coorddv1.SequenceReserveRequest{}, r)
}

// ExecuteIn is like [Operator.Execute], but runs the command in a session that another process owns
// and is still using. Use it to act on that session's locks or reservations, for example from a
// child process. Unlike [Client.ResumeSession], it does not take over the session. ExecuteIn
// supplies the session fields, so leave them unset in req.
//
// The cluster allocates a sequence number outside the owner's range, so any number of processes may
// call ExecuteIn concurrently. Until an upgrade from release 0.2.0 or earlier is finished, the
// command uses one of the owner's sequence numbers instead, and a session accepts only a few hundred
// such commands.
func (o *Operator) ExecuteIn(ctx context.Context, in SessionRef, verb, name string, req, reply proto.Message) error {
	o, err := o.resolved(ctx)
	if err != nil {
		return err
	}
	g := &guest{o: o, in: in, verb: lookupVerb(verb), name: name, req: req, reply: reply}
	for range guestAttempts {
		err := g.send(ctx, session.GuestSeq, noEffect, g.verb, req, reply) // always rejected
		switch seq := seqIn(err); {
		case seq == 0:
			return err
		case seq > session.GuestSeq && codeOf(err) == coorddv1.CodeWindowFull:
			err = g.send(ctx, seq, sequenced, g.verb, req, reply)
		default:
			err = g.borrow(ctx, seq)
		}
		if seqIn(err) == 0 && codeOf(err) != coorddv1.CodeRequestReused {
			return err
		}
	}
	return localError(coorddv1.CodeBusy,
		"%s %q: no free sequence number in session %d; use another session, "+
			"or upgrade all members and run `coordd upgrade finish`", verb, name, in.Session)
}

// guest is a command that runs in another process's session.
type guest struct {
	o          *Operator
	in         SessionRef
	verb       *verb.Spec
	name       string
	req, reply proto.Message
}

// send sends a request with the given seq. An ack of 1 leaves the owner's window unchanged.
func (g *guest) send(ctx context.Context, seq uint64, e effect, v *verb.Spec, req, reply proto.Message) error {
	raw, err := proto.Marshal(req)
	if err != nil {
		return fmt.Errorf("failed to encode %s request: %w", v, err)
	}
	// The envelope has the same field numbers in every command, and concatenation merges messages.
	envelope, err := proto.Marshal(&coorddv1.LockReleaseRequest{
		Session:    g.in.Session,
		Secret:     g.in.Secret,
		Generation: g.in.Generation,
		Seq:        seq,
		Ack:        1,
	})
	if err != nil {
		return fmt.Errorf("failed to encode %s request: %w", v, err)
	}
	q := requestOptions{
		subject:   g.o.cfg.subject(v, g.name),
		body:      append(raw, envelope...),
		finalCode: coorddv1.CodeWindowFull,
		effect:    e,
	}
	if v != g.verb {
		q.subject = g.o.cfg.subject(v, g.anyName())
	}
	return g.o.roundTrip(ctx, q, nil, reply)
}

// seqIn returns the seq of a WINDOW_FULL or REQUEST_STALE error, or 0 for any other error.
func seqIn(rejection error) uint64 {
	var e *Error
	if !errors.As(rejection, &e) || e.Code != coorddv1.CodeWindowFull && e.Code != coorddv1.CodeRequestStale {
		return 0
	}
	if seq := e.Details.GetSeq(); seq != 0 {
		return seq
	}
	return legacySeq(e.Message)
}

// legacySeq returns the number at the end of a message, or 0. Leaders up to 0.3.0 report the seq
// only there.
func legacySeq(message string) uint64 {
	n, _ := strconv.ParseUint(message[strings.LastIndexByte(message, ' ')+1:], 10, 64)
	return n
}

// borrow executes the command in a cluster that does not support guest seqs, using a random seq
// from the upper half of the owner's window. It returns REQUEST_REUSED if that seq was already
// used.
//
// The cluster treats an identical command with the same seq as a retry and returns the stored
// response. The log index reveals a response that predates this call, and a claim excludes
// concurrent callers. Identical concurrent proclamations are idempotent, so they need no claim.
func (g *guest) borrow(ctx context.Context, floor uint64) error {
	before, err := g.index(ctx)
	if err != nil {
		return err
	}
	const half = session.WindowSize / 2
	seq := floor + half + rand.Uint64N(half)
	if g.verb != verb.ElectionProclaim {
		if err := g.claim(ctx, seq); err != nil {
			return err
		}
		seq++
	}
	if err := g.send(ctx, seq, sequenced, g.verb, g.req, g.reply); err != nil {
		return err
	}
	if r, ok := g.reply.(interface{ GetIndex() uint64 }); ok && r.GetIndex() <= before {
		return localError(coorddv1.CodeRequestReused, "sequence number %d was used for an earlier command", seq)
	}
	return nil
}

// index returns the current log index, using a read that the command's permissions also allow.
func (g *guest) index(ctx context.Context) (uint64, error) {
	if !g.onSequence() {
		var r coorddv1.LockGetReply
		err := g.o.Ask(ctx, verb.LockGet.Name, g.anyName(), &coorddv1.LockGetRequest{}, &r)
		return r.GetIndex(), err
	}
	var r coorddv1.SequenceReply
	err := g.o.Ask(ctx, verb.IDGet.Name, g.name, &coorddv1.SequenceRequest{}, &r)
	// The command will either create the sequence or fail with the same error.
	if codeOf(err) == coorddv1.CodeSeqNotFound {
		return 0, nil
	}
	return r.GetIndex(), err
}

// claim reserves seq by executing a unique no-op command. Only the caller that succeeds uses seq+1.
func (g *guest) claim(ctx context.Context, seq uint64) (err error) {
	fence := rand.Uint64() | 1<<63 // real fences are below 2^63
	if g.onSequence() {
		err = g.send(ctx, seq, noEffect, verb.IDConfirm,
			&coorddv1.SequenceConfirmRequest{Fence: fence, GiveBack: true}, &coorddv1.SequenceConfirmReply{})
	} else {
		err = g.send(ctx, seq, noEffect, verb.LockRelease,
			&coorddv1.LockReleaseRequest{Fence: fence}, &coorddv1.LockReleaseReply{})
	}
	if code := codeOf(err); code == coorddv1.CodeNotHeld || code == coorddv1.CodeSeqNotFound {
		return nil
	}
	return err
}

// onSequence reports whether the command acts on a sequence rather than a lock.
func (g *guest) onSequence() bool { return strings.HasPrefix(g.verb.Name, "id.") }

// anyName returns the command's name, or a placeholder if its verb has none.
func (g *guest) anyName() string {
	if g.name == "" {
		return "guest"
	}
	return g.name
}
