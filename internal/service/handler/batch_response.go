package handler

import (
	"encoding/json"
	"strconv"

	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/document"
	"github.com/coordd/coordd/internal/protocol/verb"
)

const (
	// resultReserve is an upper bound on the size of any result in its shortest form.
	resultReserve = 320
	// batchMargin is the space reserved for the fields around the results.
	batchMargin = 1024
)

// batchResponse is the part of a batch's response that has been encoded.
type batchResponse struct {
	results []*coorddv1.BatchResult // in JSON, Raw also holds an error
	bytes   int
	err     error
	// discarded is the size of the read results that did not fit, by verb. Once they amount to
	// another response, the remaining reads of that verb do not run.
	discarded map[*verb.Spec]int
}

// EncodeNextItem encodes the result of one more item of a batch, and reports whether any item
// remains. A batch of reads can take seconds, which the caller can thus divide into turns. Encode
// completes the response.
func (r *Request) EncodeNextItem(node Node) (more bool) {
	if r.batch == nil {
		return false
	}
	items, out := r.batch.items, &r.batch.response
	next := len(out.results)
	if next == len(items) || out.err != nil {
		return false
	}
	reserve := batchMargin + resultReserve*(len(items)-next-1)
	raw, e, err := r.encodeItem(node, &items[next], node.MaxResponseBytes()-out.bytes-reserve)
	if r.JSON && e != nil && err == nil {
		raw, err = document.Encode(&coorddv1.ErrorReply{Error: e}, true)
	}
	if r.JSON {
		out.bytes += len(raw) + 1
	} else {
		out.bytes += len(raw) + proto.Size(e) + 16
	}
	out.results = append(out.results, &coorddv1.BatchResult{Raw: raw, Error: e})
	out.err = err
	return err == nil && len(out.results) < len(items)
}

// HasResults reports whether EncodeNextItem has encoded a result.
func (r *Request) HasResults() bool { return r.batch != nil && len(r.batch.response.results) > 0 }

// FailReads fails the reads of a batch that have not run yet.
func (r *Request) FailReads(e *coorddv1.Error) {
	if r.batch == nil {
		return
	}
	for i := len(r.batch.response.results); i < len(r.batch.items); i++ {
		if it := &r.batch.items[i]; it.isRead() {
			it.err = e
		}
	}
}

// encodeBatch encodes a batch response. If the response would be too large, later results are
// shortened: error messages and holders are omitted, and reads return an error, since they are safe
// to retry.
func (r *Request) encodeBatch(node Node) ([]byte, error) {
	for r.EncodeNextItem(node) {
	}
	out := &r.batch.response
	if out.err != nil {
		return nil, out.err
	}
	if !r.JSON {
		return proto.Marshal(&coorddv1.BatchReply{Index: r.Index, Results: out.results})
	}
	list := make([]json.RawMessage, len(out.results))
	for i, result := range out.results {
		list[i] = result.Raw
	}
	return json.Marshal(struct {
		Results []json.RawMessage `json:"results"`
		Index   string            `json:"index"`
	}{list, strconv.FormatUint(r.Index, 10)})
}

// encodeItem encodes one response or error in at most bytesLeft bytes.
func (r *Request) encodeItem(node Node, it *item, bytesLeft int) (raw []byte, e *coorddv1.Error, err error) {
	out := &r.batch.response
	if it.isRead() && out.discarded[it.verb] > node.MaxResponseBytes() {
		return nil, resultTooLarge(), nil
	}
	m, e := r.itemResult(node, it)
	if e != nil {
		if 2*proto.Size(e)+resultReserve > bytesLeft {
			e = &coorddv1.Error{Code: e.Code, Number: e.Number, Retryable: e.Retryable}
		}
		return nil, e, nil
	}
	raw, err = document.Encode(m, r.JSON)
	if err != nil || len(raw) <= bytesLeft {
		return raw, nil, err
	}
	if out.discarded == nil {
		out.discarded = make(map[*verb.Spec]int)
	}
	out.discarded[it.verb] += len(raw)
	if it.message != nil {
		return nil, resultTooLarge(), nil
	}
	switch m := m.(type) {
	case *coorddv1.LockAcquireReply:
		m.Holders = nil
	case *coorddv1.SessionReply:
		m.Holds = nil
		m.Waits = nil
		m.Incomplete = true
	case *coorddv1.SequenceReply:
		m.Sequence = nil
	}
	raw, err = document.Encode(m, r.JSON)
	return raw, nil, err
}

func resultTooLarge() *coorddv1.Error {
	return &coorddv1.Error{Code: coorddv1.CodeTooLarge, Number: 413}
}

func (r *Request) itemResult(node Node, it *item) (proto.Message, *coorddv1.Error) {
	if it.err != nil {
		return nil, it.err
	}
	op := r.operation(node, it.verb, it.name)
	if it.handler.read != nil {
		return it.handler.read(op, r.View, it.message)
	}
	return it.handler.respond(op, it.message, &r.Replies[it.cmd])
}
