package gateway

import (
	"google.golang.org/protobuf/proto"

	"github.com/coordd/coordd/internal/document"
)

// answerMessage responds with a message of the contract.
func (c *call) answerMessage(m proto.Message) error {
	body, err := document.From(m)
	if err != nil {
		return err
	}
	c.wrote = true
	writeJSON(c.w, 200, body)
	return nil
}
