package gateway

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"net"
	"net/http"
	"slices"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/audit"
	"github.com/coordd/coordd/internal/protocol/document"
	"github.com/coordd/coordd/internal/protocol/verb"
)

// audit records a finished request if its login failed or its verb is audited.
func (c *call) audit(code string, err error) {
	switch {
	case c.g.cfg.Audit == nil:
	case err != nil && c.loginFailed(err):
		c.record(audit.Anonymous, "login failed", c.certificateError(err), code)
	case c.route == nil || c.route.verb == nil:
	case c.route.verb == verb.Batch:
		c.auditBatch(code)
	case c.route.verb.Audit:
		c.record(c.auditClass(code), "http request", c.auditedCommand(), code)
	}
}

// loginFailed reports whether err rejects the credentials of the request. A request without
// credentials is not a login: many clients send credentials only after a challenge.
func (c *call) loginFailed(err error) bool {
	if c.x != nil || c.r.Header.Get("Authorization") == "" && !c.login.Certificate {
		return false
	}
	var e *rejection
	return errors.As(err, &e) && (e == errTooManyFailures || e.status == http.StatusUnauthorized)
}

// certificateError returns the reason for a rejected certificate, which has no user to identify the
// workload. The errors of other logins may quote a secret.
func (c *call) certificateError(err error) audit.Fields {
	if !c.login.Certificate {
		return nil
	}
	return audit.Fields{}.Text("error", errorOf(err).GetMessage())
}

// auditClass uses the result, because any user can send a request to an operator route.
func (c *call) auditClass(code string) audit.Class {
	mayHaveExecuted := c.wrote && c.route.verb == verb.SnapshotSave ||
		code == codeOK || code == coorddv1.CodeTimeout || code == coorddv1.CodeOutcomeUnknown
	switch {
	case c.x == nil:
		return audit.Anonymous
	case c.route.verb.ForOperators() && mayHaveExecuted:
		return audit.Admin
	}
	return audit.Tenant
}

func (c *call) auditedCommand() audit.Fields {
	v := c.route.verb
	switch {
	case v.Named:
		return audit.Command(v.Name, c.ns, c.name(), c.request)
	case v.ForOperators():
		return audit.Command(v.Name, "", "", c.request)
	}
	return audit.Command(v.Name, c.ns, "", c.request)
}

// auditedInBatch holds the strings of which a batch with an audited command contains at least one.
var auditedInBatch = func() [][]byte {
	list := [][]byte{[]byte(`\u00`)} // JSON can escape the letters of a verb
	for _, v := range verb.All() {
		if v.Audit && v.Batchable {
			list = append(list, []byte(v.Name))
		}
	}
	return list
}()

// auditBatch records each audited command of a batch.
func (c *call) auditBatch(code string) {
	raw := c.params["commands"]
	if !slices.ContainsFunc(auditedInBatch, func(text []byte) bool { return bytes.Contains(raw, text) }) {
		return
	}
	var commands []struct {
		Verb, Name string
		Body       json.RawMessage
	}
	if code == coorddv1.CodeTooLarge || json.Unmarshal(raw, &commands) != nil {
		return // no command was executed
	}
	var response struct {
		Results []struct{ Error struct{ Code string } }
	}
	hasResults := json.Unmarshal(c.batchResponse, &response) == nil && len(response.Results) == len(commands)
	for i, command := range commands {
		v := verb.Lookup(command.Verb)
		if v == nil || !v.Audit {
			continue
		}
		request := v.NewRequest()
		if document.Decode(command.Body, request) != nil {
			request = nil
		}
		result := code
		if hasResults {
			result = cmp.Or(response.Results[i].Error.Code, codeOK)
		}
		c.record(c.auditClass(code), "http request", audit.Command(v.Name, c.ns, command.Name, request), result)
	}
}

// record adds the caller and the result to fields, and queues the record.
func (c *call) record(class audit.Class, message string, fields audit.Fields, result string) {
	cfg := &c.g.cfg
	if c.route != nil {
		fields = fields.Text("route", c.route.name)
	}
	if c.login.Certificate {
		fields = append(fields, "certificate", true)
	}
	user := c.login.User
	token, isBearer := bearerToken(c.r)
	if isBearer {
		fields = fields.Text("token", tokenID(sha256.Sum256([]byte(token))))
	} else if _, password, isBasic := c.r.BasicAuth(); isBasic && c.x == nil {
		// Other services accept a token in place of the user name.
		_, isToken := c.g.tokens.Load().role(sha256.Sum256([]byte(user)))
		if isToken || password == "" {
			user = ""
		}
	}
	// A NATS server without users accepts any name.
	verified := c.x != nil && (isBearer || user != "" && cfg.Health != nil && cfg.Health().HasUsers)
	address, _, err := net.SplitHostPort(c.r.RemoteAddr)
	if err != nil {
		address = c.r.RemoteAddr
	}
	cfg.Audit.Record(class, message, fields.User(user, verified).Text("address", address).Text("result", result))
}

// tokenID returns the short hash that identifies a token in the audit log.
func tokenID(sum [sha256.Size]byte) string { return hex.EncodeToString(sum[:4]) }

// roles returns the role of each token by its short hash.
func (t *Tokens) roles() map[string]Role {
	roles := make(map[string]Role)
	if t == nil {
		return roles
	}
	for _, sum := range slices.Concat(t.readers, t.operators) {
		roles[tokenID(sum)], _ = t.role(sum)
	}
	return roles
}
