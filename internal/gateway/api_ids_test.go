package gateway_test

import (
	"fmt"
	"slices"
	"strconv"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/nodetest"
	"github.com/coordd/coordd/pkg/idgen"
)

func drawNumbers(t *testing.T, r *nodetest.Node, query string) (ids []int64) {
	t.Helper()
	texts, _ := r.Do("POST /ids?"+query).Want(t, query, 200, "").Fields["ids"].([]any)
	for _, text := range texts {
		id, err := strconv.ParseInt(fmt.Sprint(text), 10, 64)
		testenv.Must(t, err)
		ids = append(ids, id)
	}
	return ids
}

func TestInt53UsesAnyPoolThatFits(t *testing.T) {
	t.Parallel()
	r := nodetest.Start(t, nodetest.SingleConfig(t, "n1"))
	nodetest.WaitLeader([]*nodetest.Node{r})
	r.As("Idempotency-Key", "k").Do("POST /workers/small/acquire?workers=4").Want(t, "create a pool", 200, "")
	drawNumbers(t, r, "format=snowflake")
	drawNumbers(t, r, "format=snowflake&pool=small")
	for pool, query := range map[string]string{"default-int53": "", "named": "&pool=named", "small": "&pool=small"} {
		ids := drawNumbers(t, r, "format=int53&count=1000"+query)
		if len(ids) != 1000 || !slices.IsSorted(ids) || ids[999] >= 1<<53 {
			t.Fatalf("POST /ids returned %v from pool %s, want 1000 increasing IDs below 2^53", ids, pool)
		}
		id := idgen.Int53(ids[0])
		whose := fmt.Sprintf("GET /workers/%s/whose?worker=%d&timestamp=%d", pool, id.Worker(), id.Millis())
		if origin, _ := r.Do(whose).Want(t, whose, 200, "").Fields["origin"].(map[string]any); origin["known"] != true {
			t.Errorf("%s returned %v, want the lease of the ID", whose, origin)
		}
	}
	r.Do("POST /ids?format=int53&pool=default").Want(t, "a pool of 1,024 workers", 409, "LIMIT_MISMATCH")
	r.Do("POST /ids?format=int53&seq=x").Want(t, "a sequence", 400, "BAD_REQUEST")
	r.As("Idempotency-Key", "k2").Do("POST /ids?format=int53").Want(t, "a key", 400, "BAD_REQUEST")
}
