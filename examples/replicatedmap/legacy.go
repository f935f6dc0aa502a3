package main

import (
	"bytes"
	"encoding/json"
	"fmt"
)

// upgraded converts a command that release 0.2.0 or older wrote, so that its folders still open.
// Such a command is a JSON object without an ID. Other data is returned unchanged.
func (m *Map) upgraded(data []byte) ([]byte, error) {
	if !bytes.HasPrefix(data, []byte("{")) {
		return data, nil
	}
	var old struct {
		Op string `json:"op"`
		putCommand
	}
	if err := json.Unmarshal(data, &old); err != nil {
		return nil, fmt.Errorf("failed to decode command: %w", err)
	}
	switch old.Op {
	case "put":
		return m.put.Encode(old.putCommand)
	case "delete":
		return m.delete.Encode(deleteCommand{Key: old.Key, writeID: old.writeID})
	}
	return nil, fmt.Errorf("unknown operation %q", old.Op)
}
