package service

// The tests that use inproc are in package service_test, because inproc imports this package. This
// file gives them the helpers and internals that they need.

type (
	User    = user
	Object  = object
	Applied = applied
)

const Base = base

var (
	Connect = connect
	Raw     = raw
	Secret  = secret
)

// EndActivityStep ends the current step of the activity statistics.
func (s *Service) EndActivityStep() {
	a := s.sm.activity
	a.mu.Lock()
	defer a.mu.Unlock()
	a.began = a.began.Add(-activityStep)
}
