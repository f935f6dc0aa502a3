package fair

import "testing"

func TestRoomServesSharesWithinOverdraft(t *testing.T) {
	t.Parallel()
	const capacity = 1000
	total := 0
	for tenants := 1; tenants <= 100; tenants++ {
		used := 0
		for Room(capacity, total, used, tenants) > 0 {
			used++
			total++
		}
		if want := capacity / tenants; tenants <= 2 && used != want || tenants <= 5 && used == 0 {
			t.Errorf("tenant %d got %d, want its share of %d", tenants, used, want)
		}
	}
	if total > Overdraft*capacity {
		t.Errorf("the pool holds %d, want at most %d", total, Overdraft*capacity)
	}
}
