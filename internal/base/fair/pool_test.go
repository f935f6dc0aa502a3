package fair

import (
	"slices"
	"testing"

	"pgregory.net/rapid"
)

// With eviction, no sequence of requests rejects or evicts a tenant that is within its share.
func TestPoolServesTenantWithinShare(t *testing.T) {
	tenants := []string{"a", "b", "c", "d"}
	rapid.Check(t, func(t *rapid.T) {
		p := Pool{Capacity: rapid.IntRange(len(tenants), 20).Draw(t, "capacity")}
		guaranteed := p.Capacity / len(tenants)
		used := map[string]int{}
		for range 200 {
			tenant := rapid.SampledFrom(tenants).Draw(t, "tenant")
			switch leaves := rapid.IntRange(0, 3).Draw(t, "action") == 0; {
			case leaves && used[tenant] > 0:
				p.Add(tenant, -1)
				used[tenant]--
			case p.Admits(tenant, 1):
				p.Add(tenant, 1)
				used[tenant]++
			case used[tenant] < guaranteed || p.Total() < p.Capacity:
				t.Fatalf("Admits(%s) = false with usage %v of %d, want true", tenant, used, p.Capacity)
			}
			if largest, overdrawn := p.Overdrawn(); overdrawn {
				if largest == tenant || used[largest] <= p.Share(largest) {
					t.Fatalf("Overdrawn returned %s with usage %v of %d, want a tenant above its share",
						largest, used, p.Capacity)
				}
				p.Add(largest, -1)
				used[largest]--
			}
			total := 0
			for _, tenant := range tenants {
				if got := p.Used(tenant); got != used[tenant] {
					t.Fatalf("Used(%s) = %d, want %d", tenant, got, used[tenant])
				}
				total += used[tenant]
			}
			if p.Total() != total || total > p.Capacity {
				t.Fatalf("Total = %d, want %d and at most %d", p.Total(), total, p.Capacity)
			}
		}
	})
}

func TestRationPassesOnUnusedShares(t *testing.T) {
	for _, c := range []struct {
		capacity      int
		demands, want []int
	}{
		{100, []int{500}, []int{100}},
		{100, []int{100, 1}, []int{99, 1}},
		{100, []int{90, 10, 90}, []int{45, 10, 45}},
		{100, []int{3, 0, 4}, []int{3, 0, 4}},
		{2, []int{5, 5, 5}, []int{1, 1, 0}},
		{0, []int{5}, []int{0}},
	} {
		if got := Ration(c.capacity, c.demands); !slices.Equal(got, c.want) {
			t.Errorf("Ration(%d, %v) = %v, want %v", c.capacity, c.demands, got, c.want)
		}
	}
}
