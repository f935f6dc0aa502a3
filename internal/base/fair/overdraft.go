package fair

// Overdraft is the most that Room lets a pool hold, as a multiple of its capacity.
const Overdraft = 2

// Room returns how much a tenant may add to a pool whose contents can be neither evicted nor expected
// to drain. tenants includes this tenant, and used is its part of total.
//
// As in [Pool.Admits], a tenant gets what is free, or else the rest of its share. Only the overdraft
// differs: it is bounded, and one tenant gets at most half of what remains of it.
func Room(capacity, total, used, tenants int) int {
	share := min(capacity/tenants, (Overdraft*capacity-total+used)/2)
	return max(capacity-total, share-used, 0)
}
