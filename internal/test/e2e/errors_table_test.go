//go:build e2e

package e2e

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"slices"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
)

// errorPolicy is clients/testdata/errors.json, which describes its fields.
type errorPolicy struct {
	IdleStandby struct {
		RequestsPerSecond float64 `json:"requests_per_second"`
	} `json:"idle_standby"`
	Table json.RawMessage
}

type errorTable struct {
	About        []string
	Clients      []clientKind
	Rows         []string
	Columns      map[string][]string
	MissingForms []cellException `json:"missing_forms"`
	Faults       map[string]faultSettings
	Cells        []*errorCell
}

type faultSettings struct {
	Timeout, TTL float64
	About        string
}

type errorCell struct {
	Row, Column, Fault, State string

	Forms  []string
	Wait   float64
	Calls  int
	Compat string

	expectation
	Except []cellException
}

// The states of an operation at the beginning of a fault.
const (
	stateNew       = "new"
	stateConnected = "connected"
	stateQueued    = "queued"
	stateWorking   = "working"
)

type expectation struct {
	Outcome       string
	Codes         []string
	After, Within float64
	Recovers      bool
	Requests      int
	Causes        []string
	Reason        string
}

// The outcomes of an expectation.
const (
	outcomeSucceeds      = "succeeds"
	outcomeFails         = "fails"
	outcomeRetries       = "retries"
	outcomeNotApplicable = "not_applicable"
)

type cellException struct {
	Clients []clientKind // empty for all
	Forms   []string     // empty for all
	expectation
}

func (e cellException) matches(kind clientKind, form string) bool {
	return (e.Clients == nil || slices.Contains(e.Clients, kind)) && (e.Forms == nil || slices.Contains(e.Forms, form))
}

// cellCase is a cell for one client and one form.
type cellCase struct {
	cell *errorCell
	kind clientKind
	form string
	want expectation
	ran  bool // an actor has passed or failed the case
}

func (c *cellCase) String() string {
	text := fmt.Sprintf("%s/%s, %s, %s %s (%s", c.cell.Row, c.cell.Column, c.cell.Fault, c.kind, c.form, c.cell.State)
	if c.cell.Wait != 0 {
		text += fmt.Sprintf(", wait %v s", c.cell.Wait)
	}
	if c.cell.Compat != "" {
		text += ", " + c.cell.Compat
	}
	return text + ")"
}

func (c *cellCase) appliesTo(clients clientSet) bool {
	exempt := c.cell.Compat != "" && clients.isExternal() // only a released client has earlier behavior
	return c.want.Outcome != outcomeNotApplicable && !exempt &&
		slices.Contains(clients.kinds(), c.kind) && clients.has(c.form)
}

func loadErrorPolicy(t *testing.T) (policy errorPolicy, table errorTable) {
	text, err := os.ReadFile(clientsFolder + "/testdata/errors.json")
	testenv.Must(t, err)
	testenv.Must(t, json.Unmarshal(text, &policy))
	decoder := json.NewDecoder(bytes.NewReader(policy.Table))
	decoder.DisallowUnknownFields() // a misspelled field would disable a check
	testenv.Must(t, decoder.Decode(&table))
	return policy, table
}

// cases expands the cells. The test fails if the table has a gap or an invalid entry.
func (table errorTable) cases(t *testing.T) (cases []*cellCase) {
	if all := append([]clientKind{cliClient, newClient}, clientKinds...); !slices.Equal(sorted(table.Clients), sorted(all)) {
		t.Fatalf("the table lists the clients %q, want %q", table.Clients, all)
	}
	for _, cell := range table.Cells {
		if !slices.Contains(table.Rows, cell.Row) || table.Columns[cell.Column] == nil {
			t.Fatalf("a cell is in %s/%s, want a listed row and column", cell.Row, cell.Column)
		}
		cases = append(cases, table.casesOf(t, cell)...)
	}
	for _, row := range table.Rows {
		for column, forms := range table.Columns {
			table.eachForm(forms, func(kind clientKind, form string) {
				covers := func(c *cellCase) bool { return c.cell.Row == row && c.kind == kind && c.form == form }
				if !slices.ContainsFunc(cases, covers) {
					t.Errorf("%s/%s has no cell for %s %s, want at least one", row, column, kind, form)
				}
			})
		}
	}
	if listed, known := slices.Sorted(maps.Keys(table.Faults)), faultNames(); !slices.Equal(listed, sorted(known)) {
		t.Errorf("the table lists the faults %q, want those of the test: %q", listed, known)
	}
	if t.Failed() {
		t.FailNow()
	}
	return cases
}

func sorted[T ~string](values []T) []T { return slices.Sorted(slices.Values(values)) }

func (table errorTable) casesOf(t *testing.T, cell *errorCell) (cases []*cellCase) {
	forms := cell.Forms
	if forms == nil {
		forms = table.Columns[cell.Column]
	}
	used := make([]bool, len(cell.Except))
	table.eachForm(forms, func(kind clientKind, form string) {
		c := &cellCase{cell: cell, kind: kind, form: form, want: cell.expectation}
		i := slices.IndexFunc(cell.Except, func(e cellException) bool { return e.matches(kind, form) })
		if i >= 0 {
			c.want = cell.Except[i].expectation
			used[i] = true
		}
		if problem := table.problemOf(c, i >= 0); problem != "" {
			t.Errorf("%v: %s", c, problem)
		}
		cases = append(cases, c)
	})
	if i := slices.Index(used, false); i >= 0 {
		t.Errorf("%s/%s: the exception %q matches no case, want at least one", cell.Row, cell.Column, cell.Except[i].Reason)
	}
	return cases
}

// eachForm visits the forms that each client has.
func (table errorTable) eachForm(forms []string, visit func(clientKind, string)) {
	for _, kind := range table.Clients {
		for _, form := range forms {
			if !slices.ContainsFunc(table.MissingForms, func(e cellException) bool { return e.matches(kind, form) }) {
				visit(kind, form)
			}
		}
	}
}

// problemOf returns why a case is invalid, or "".
func (table errorTable) problemOf(c *cellCase, isException bool) string {
	want := c.want
	_, faultIsListed := table.Faults[c.cell.Fault]
	switch {
	case want.Reason == "" && (isException || want.Outcome == outcomeNotApplicable):
		return "the reason is missing"
	case want.Outcome == outcomeNotApplicable:
		return ""
	case !faultIsListed:
		return "the fault is not listed"
	case !slices.Contains([]string{stateNew, stateConnected, stateQueued, stateWorking}, c.cell.State):
		return "the state is unknown"
	case !slices.Contains([]string{outcomeSucceeds, outcomeFails, outcomeRetries}, want.Outcome):
		return "the outcome is unknown"
	case want.Outcome == outcomeFails && (want.Codes == nil || want.Within == 0):
		return "`codes` or `within` is missing"
	case want.Outcome == outcomeRetries && want.Causes == nil:
		return "`causes` is missing"
	}
	return ""
}
