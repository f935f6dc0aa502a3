package fair

// Select picks up to limit items from the tenants' lists, each of which is in order of priority.
// kinds returns a set of bits. A tenant's first item of each kind is picked even above the limit, up
// to ceiling items in total.
func Select[T any](lists [][]T, kinds func(T) uint, limit, ceiling int) (picked []T) {
	firsts := make([][]T, len(lists))
	others := make([][]T, len(lists))
	for i, list := range lists {
		var seen uint
		for _, item := range list {
			if kinds(item)&^seen != 0 {
				firsts[i] = append(firsts[i], item)
			} else {
				others[i] = append(others[i], item)
			}
			seen |= kinds(item)
		}
	}
	picked = appendRationed(picked, firsts, ceiling)
	return appendRationed(picked, others, limit-len(picked))
}

func appendRationed[T any](to []T, lists [][]T, capacity int) []T {
	demands := make([]int, len(lists))
	for i, list := range lists {
		demands[i] = len(list)
	}
	for i, amount := range Ration(capacity, demands) {
		to = append(to, lists[i][:amount]...)
	}
	return to
}
