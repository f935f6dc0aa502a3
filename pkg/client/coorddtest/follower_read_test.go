package coorddtest_test

import (
	"testing"

	"github.com/coordd/coordd/pkg/client"
	"github.com/coordd/coordd/pkg/client/coorddtest"
)

func TestFollowerReadsOnTheVirtualClock(t *testing.T) {
	t.Parallel()
	s := coorddtest.New(t)
	c := s.Client(client.WithFollowerReads())
	l, err := c.Lock(t.Context(), "x")
	if err != nil {
		t.Fatal(err)
	}
	if err := l.Verify(t.Context()); err != nil {
		t.Error(err)
	}
	s.Failover()
	if info, err := c.AtLeast(c.Index()).LockInfo(t.Context(), "x"); err != nil || info.State != "HELD" {
		t.Errorf("%+v, %v", info, err)
	}
}
