package handler

import (
	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/verb"
)

// AuditedItem is a command in a batch whose verb is audited.
type AuditedItem struct {
	Verb    *verb.Spec
	Name    string
	Message proto.Message

	item *item
}

// AuditedItems returns the audited commands of a decoded batch, and nil for any other request.
func (r *Request) AuditedItems() []AuditedItem {
	if r.batch == nil {
		return nil
	}
	return r.batch.audited
}

// ItemResult returns the error of a command, or nil if the command succeeded. known is false if the
// command is valid but has not been applied.
func (r *Request) ItemResult(node Node, a AuditedItem) (e *coorddv1.Error, known bool) {
	if a.item.err == nil && r.Replies == nil {
		return nil, false
	}
	_, e = r.itemResult(node, a.item)
	return e, true
}
