package fair

// Ration divides a capacity among tenants with the given demands, and returns each tenant's amount.
// What a tenant does not need of its share goes to the others. Earlier tenants get the remainder
// of an uneven division.
func Ration(capacity int, demands []int) []int {
	amounts := make([]int, len(demands))
	for {
		unmet := 0
		for i, demand := range demands {
			if amounts[i] < demand {
				unmet++
			}
		}
		if unmet == 0 || capacity <= 0 {
			return amounts
		}
		share := max(1, capacity/unmet)
		for i, demand := range demands {
			added := min(share, demand-amounts[i], capacity)
			amounts[i] += added
			capacity -= added
		}
	}
}
