package memberplan

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// Role is a member's role, as the API reports it.
type Role string

// The roles. A standby votes but never leads, and a learner does neither.
const (
	Voter   Role = "voter"
	Standby Role = "standby"
	Learner Role = "learner"
)

// Member is a current or desired member. Leader and Healthy apply only to current members.
type Member struct {
	Name, Address   string
	Role            Role
	Leader, Healthy bool
}

// Action is the kind of a step.
type Action string

// The actions. Each is one request to the leader.
const (
	Add        Action = "add" // as a learner, so that the quorum does not depend on the new node
	Promote    Action = "promote"
	StandbyOn  Action = "standby"
	StandbyOff Action = "standby-off"
	Transfer   Action = "transfer" // the leadership, to the named member
	Remove     Action = "remove"
)

// Step is one change to the named member.
type Step struct {
	Action  Action `json:"action"`
	Name    string `json:"name"`
	Address string `json:"address"`
}

// String describes the step in the imperative.
func (s Step) String() string {
	switch s.Action {
	case Add:
		return "add " + s.Name + " at " + s.Address + " as a learner"
	case Promote:
		return "promote " + s.Name + " to voter"
	case StandbyOn:
		return "make " + s.Name + " a standby"
	case StandbyOff:
		return "allow " + s.Name + " to become leader"
	case Transfer:
		return "transfer leadership to " + s.Name
	}
	return "remove " + s.Name
}

// Done reports whether members shows the effect of the step.
func (s Step) Done(members []Member) bool {
	m, listed := Find(members, s.Name)
	switch s.Action {
	case Add:
		return listed
	case Promote:
		return listed && m.Role != Learner
	case StandbyOn:
		return m.Role == Standby
	case StandbyOff:
		return m.Role == Voter
	case Transfer:
		return m.Leader
	}
	return !listed
}

// Find returns the member with the given name.
func Find(members []Member, name string) (Member, bool) {
	if i := slices.IndexFunc(members, func(m Member) bool { return m.Name == name }); i >= 0 {
		return members[i], true
	}
	return Member{}, false
}

// ErrUnsafe marks a plan that is rejected only because members are unhealthy.
var ErrUnsafe = errors.New("unsafe step")

// Plan returns the steps that turn current into desired, or none if the two match. If any step is
// impossible or unsafe, Plan returns only an error. The names and the addresses in desired must be
// unique. Plan assumes that a learner is healthy once promoted, because promotion requires the
// learner to catch up.
func Plan(current, desired []Member) ([]Step, error) {
	current = slices.SortedFunc(slices.Values(current), byName)
	desired = slices.SortedFunc(slices.Values(desired), byName)
	if err := checkPossible(current, desired); err != nil {
		return nil, err
	}
	var steps []Step
	for {
		step, ok, err := next(current, desired)
		if err != nil {
			return nil, err
		} else if !ok {
			return steps, nil
		}
		current = after(current, step)
		if err := checkQuorum(current, step); err != nil {
			return nil, err
		}
		steps = append(steps, step)
	}
}

func byName(a, b Member) int { return strings.Compare(a.Name, b.Name) }

// checkPossible rejects differences that no sequence of steps resolves.
func checkPossible(current, desired []Member) error {
	if !slices.ContainsFunc(desired, func(m Member) bool { return m.Role == Voter }) {
		return errors.New("no listed member could become leader: give at least one the role voter")
	}
	for _, target := range desired {
		switch m, exists := Find(current, target.Name); {
		case !exists:
		case !strings.EqualFold(m.Address, target.Address):
			return fmt.Errorf("member %s is at %s, but is listed at %s: correct the list, "+
				"or restart the node at the new address first", m.Name, m.Address, target.Address)
		case target.Role == Learner && m.Role != Learner:
			return fmt.Errorf("member %s is a %s and cannot become a learner: remove it, "+
				"then add it again with an empty data directory", m.Name, m.Role)
		}
	}
	return nil
}

// next returns the first remaining step. The order keeps as many healthy voters as possible.
func next(current, desired []Member) (step Step, ok bool, err error) {
	// Unhealthy members leave first: they raise the quorum without helping to reach it.
	for _, m := range current {
		if _, listed := Find(desired, m.Name); !listed && !m.Leader && (m.Role == Learner || !m.Healthy) {
			return Step{Remove, m.Name, m.Address}, true, nil
		}
	}
	// All learners are added before the first promotion waits, so their nodes can start in any order.
	for _, target := range desired {
		if _, exists := Find(current, target.Name); exists {
			continue
		}
		sameAddress := func(m Member) bool { return strings.EqualFold(m.Address, target.Address) }
		if i := slices.IndexFunc(current, sameAddress); i >= 0 {
			return step, false, fmt.Errorf(
				"cannot add %s at %s: member %s is running at that address; stop or remove it first",
				target.Name, target.Address, current[i].Name)
		}
		return Step{Add, target.Name, target.Address}, true, nil
	}
	for _, target := range desired {
		switch m, _ := Find(current, target.Name); {
		case m.Role == Learner && target.Role != Learner:
			return Step{Promote, m.Name, m.Address}, true, nil
		case m.Role == Standby && target.Role == Voter:
			return Step{StandbyOff, m.Name, m.Address}, true, nil
		}
	}
	// A leader that removes itself forces an election, and its response may be lost.
	for _, m := range current {
		if target, _ := Find(desired, m.Name); m.Leader && target.Role != Voter {
			return transfer(current, desired, m.Name)
		}
	}
	for _, m := range current {
		switch target, listed := Find(desired, m.Name); {
		case !listed:
			return Step{Remove, m.Name, m.Address}, true, nil
		case m.Role == Voter && target.Role == Standby:
			return Step{StandbyOn, m.Name, m.Address}, true, nil
		}
	}
	return step, false, nil
}

// transfer returns the step that moves the leadership to a member that may keep it.
func transfer(current, desired []Member, leader string) (step Step, ok bool, err error) {
	for _, target := range desired {
		if m, _ := Find(current, target.Name); target.Role == Voter && m.Healthy {
			return Step{Transfer, m.Name, m.Address}, true, nil
		}
	}
	return step, false, fmt.Errorf(
		"%w: no listed voter is healthy enough to take over from leader %s; start one first", ErrUnsafe, leader)
}

// after returns the members after a step.
func after(members []Member, s Step) (out []Member) {
	for _, m := range members {
		switch {
		case s.Action == Transfer:
			m.Leader = m.Name == s.Name
		case m.Name != s.Name:
		case s.Action == Remove:
			continue
		case s.Action == Promote:
			m.Role = Voter
			m.Healthy = true
		case s.Action == StandbyOn:
			m.Role = Standby
		case s.Action == StandbyOff:
			m.Role = Voter
		}
		out = append(out, m)
	}
	if s.Action == Add {
		out = append(out, Member{Name: s.Name, Address: s.Address, Role: Learner})
		slices.SortFunc(out, byName)
	}
	return out
}

// checkQuorum rejects a step that leaves members without a healthy majority of voters. A new
// configuration takes effect before it commits, so the cluster could not even undo such a step.
func checkQuorum(members []Member, s Step) error {
	voters := 0
	var unhealthy []string
	for _, m := range members {
		if m.Role == Learner {
			continue
		}
		voters++
		if !m.Healthy {
			unhealthy = append(unhealthy, m.Name)
		}
	}
	healthy, quorum := voters-len(unhealthy), voters/2+1
	if healthy < quorum {
		return fmt.Errorf(
			"%w: %q would lose the quorum, with %d of %d voters healthy and %d required; start or replace %s first",
			ErrUnsafe, s, healthy, voters, quorum, strings.Join(unhealthy, ", "))
	}
	return nil
}
