package gateway_test

import (
	"net/url"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv/nodetest"
)

func TestCrashedShardGroupAppearsUntilForgotten(t *testing.T) {
	t.Parallel()
	for _, named := range []bool{false, true} {
		cfg := nodetest.SingleConfig(t, "n1")
		cfg.MetricsNames = named
		r := nodetest.Start(t, cfg)
		nodetest.WaitLeader([]*nodetest.Node{r})
		c := jobCaller{t, r.As()}
		c.Send("POST /locks/shards%2Funreported%2Fm%2Fw", `{"ttl":"1h","metadata":{"shards.count":"3"}}`).
			Want(t, "acquiring a member lock", 200, "")
		opened := c.do("POST /sessions?namespace=other&ttl=1h")
		session := opened.Text("session")
		query := "?namespace=other&secret=" + url.QueryEscape(opened.Text("secret"))
		const group = " /shards/eu%2Forders?namespace=other"
		c.Send("POST /shards/eu%2Forders/report"+query+"&seq=1&session="+session,
			`{"count":8,"worker":"w","phase":"ACTIVE","failing":1,"failures":[{"shard":2,"error":"full"}]}`).
			Want(t, "shard.report", 200, "")
		c.Do("DELETE"+group).Want(t, "forgetting a group with a worker", 423, "LOCKED")
		c.do("DELETE /sessions/" + session + query)

		c.expect("GET"+group, `"failures":[{"shard":2,"error":"full"}]`)
		c.expect("GET /shards?namespace=other&unhealthy=true", `"state":"DOWN"`)
		const totals = `"shards":{"degraded":0,"down":1,"stopped":0}`
		c.expectHealth("other", totals)
		c.expect("GET /shards/unreported", `"state":"DEGRADED"`)
		r.ExpectPage("/metrics", 200, `coordd_shard_groups{state="down"} 1`, `coordd_shard_groups{state="degraded"} 1`,
			`coordd_shards_unhealthy{reason="unowned"} 3`)
		_, page := r.Get("/metrics")
		for _, series := range []string{
			`coordd_shard_group_state{group_name="eu/orders",group_namespace="other",state="down"} 1`,
			`coordd_shard_group_unhealthy_shards{group_name="unreported",group_namespace="default",reason="unowned"} 3`,
		} {
			if got := strings.Contains(page, series); got != named {
				t.Errorf("/metrics contains %s: %t, want %t", series, got, named)
			}
		}
		c.expect("DELETE"+group, `"deleted":true`)
		c.expect("GET /shards?namespace=other", `"groups":[]`)
	}
}
