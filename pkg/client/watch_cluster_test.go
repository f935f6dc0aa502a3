package client

import (
	"testing"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
)

func TestWatchedClusterRejectsAnotherCluster(t *testing.T) {
	t.Parallel()
	type response struct {
		cluster string // empty from a leader before 0.5.0
		index   uint64
	}
	const wrong = coorddv1.CodeWrongCluster
	for name, test := range map[string]struct {
		first, second response
		want          string
	}{
		"same cluster":              {response{"a", 5}, response{"a", 5}, ""},
		"other cluster, longer log": {response{"a", 5}, response{"b", 9}, wrong},
		"earlier release":           {response{"", 5}, response{"", 5}, ""},
		"earlier release, restored": {response{"", 5}, response{"", 4}, wrong},
		"upgrade":                   {response{"", 5}, response{"a", 6}, ""},
		"upgrade by a restore":      {response{"", 5}, response{"b", 4}, wrong},
		"rollback":                  {response{"a", 5}, response{"", 6}, ""},
	} {
		var w watchedCluster
		if err := w.confirm(test.first.cluster, &coorddv1.LockWhyReply{Index: test.first.index}); err != nil {
			t.Errorf("%s: the first confirm returned %v, want nil", name, err)
		}
		if err := w.confirm(test.second.cluster, &coorddv1.LockWhyReply{Index: test.second.index}); codeOf(err) != test.want {
			t.Errorf("%s: confirm returned %v, want the code %q", name, err, test.want)
		}
		req := &coorddv1.LockWhyRequest{}
		w.address(req)
		if known := test.first.cluster; known != "" && req.Cluster != known {
			t.Errorf("%s: the next request names cluster %q, want %q", name, req.Cluster, known)
		}
	}
}
