package versioncheck

import (
	"errors"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/coordd/coordd/pkg/raft"
)

// recorded returns a configuration whose members have the IDs 1, 2 and so on.
func recorded(cluster uint32, versions ...uint32) raft.Configuration {
	conf := raft.Configuration{Version: cluster}
	for i, version := range versions {
		id := byte(i + 1)
		conf.Members = append(conf.Members, raft.Member{ID: raft.MemberID(id), Version: version, Incarnation: raft.Incarnation{id}})
	}
	return conf
}

func TestHeldNeverRaisesTheLimit(t *testing.T) {
	for name, tc := range map[string]struct {
		conf raft.Configuration
		want uint32 // for member 1, which supports version 12
	}{
		"new cluster":               {recorded(0, 0, 0), 12},
		"upgraded member":           {recorded(7, 7, 7), 7},
		"after a rollback":          {recorded(11, 7, 7), 7},
		"beside an older member":    {recorded(11, 11, 7), 11},
		"replaced member":           {recorded(11, 0, 7, 11), 7},
		"restored cluster":          {recorded(7, 0), 7},
		"record of a later release": {recorded(13, 13), 12},
	} {
		if got := Held(&tc.conf, 1, 12); got != tc.want {
			t.Errorf("%s: Held returned %d, want %d", name, got, tc.want)
		}
	}
}

func TestKeepLetsNoMembershipChangeRaiseTheLimit(t *testing.T) {
	for name, tc := range map[string]struct{ before, next, want raft.Configuration }{
		"oldest member removed":  {recorded(7, 11, 11, 7), recorded(7, 11, 11), recorded(7, 7, 7)},
		"oldest member replaced": {recorded(7, 11, 11, 7), recorded(7, 11, 11, 0), recorded(7, 7, 7, 0)},
		"other member removed":   {recorded(7, 11, 7, 11), recorded(7, 11, 7), recorded(7, 11, 7)},
		"oldest member upgraded": {recorded(7, 11, 11, 7), recorded(7, 11, 11, 11), recorded(7, 11, 11, 11)},
		"old visitor removed":    {recorded(11, 11, 11, 7), recorded(11, 11, 11), recorded(11, 11, 11)},
		"mixed bootstrap":        {recorded(0, 12, 12, 0), recorded(0, 12, 12, 11), recorded(0, 11, 11, 11)},
		"new cluster":            {recorded(0, 12, 0), recorded(0, 12, 12), recorded(0, 12, 12)},
		"finish":                 {recorded(7, 7, 7), recorded(12, 12, 12), recorded(12, 12, 12)},
		"finished, removal":      {recorded(12, 12, 12), recorded(12, 12), recorded(12, 12)},
	} {
		if diff := cmp.Diff(tc.want, Keep(&tc.before, tc.next, 12)); diff != "" {
			t.Errorf("%s: Keep returned another configuration (-want +got):\n%s", name, diff)
		}
	}
}

func TestFinishRaisesOnlyConfirmedMembers(t *testing.T) {
	unstarted := raft.Member{ID: 9, Learner: true}
	confirmed := recorded(7, 7, 11)
	confirmed.Members = append(confirmed.Members, unstarted)
	want := recorded(12, 12, 12)
	want.Members = append(want.Members, unstarted)
	got, err := Finish(confirmed, &confirmed, 12)
	if diff := cmp.Diff(want, got); diff != "" || err != nil {
		t.Errorf("Finish returned error %v and another configuration (-want +got):\n%s", err, diff)
	}
	for name, change := range map[string]func(*raft.Configuration){
		"added":       func(c *raft.Configuration) { c.Members = append(c.Members, raft.Member{ID: 10, Version: 7}) },
		"replaced":    func(c *raft.Configuration) { c.Members[1].Incarnation = raft.Incarnation{42} },
		"rolled back": func(c *raft.Configuration) { c.Members[1].Version = 7 },
		"started":     func(c *raft.Configuration) { c.Members[2].Version = 7 },
	} {
		conf := confirmed.Clone()
		change(&conf)
		if _, err := Finish(conf, &confirmed, 12); !errors.Is(err, raft.ErrChangePending) {
			t.Errorf("after a member was %s, Finish returned %v, want %v", name, err, raft.ErrChangePending)
		}
	}
}
