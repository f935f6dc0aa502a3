package gateway

// prefixIndex finds the values whose prefix matches a name, at no cost for the other values.
type prefixIndex[T comparable] struct {
	values  map[string]map[T]struct{}
	lengths map[int]int // number of prefixes by length
	len     int
}

func (x *prefixIndex[T]) add(prefix string, value T) {
	if x.values == nil {
		x.values = make(map[string]map[T]struct{})
		x.lengths = make(map[int]int)
	}
	if x.values[prefix] == nil {
		x.values[prefix] = make(map[T]struct{})
		x.lengths[len(prefix)]++
	}
	x.values[prefix][value] = struct{}{}
	x.len++
}

func (x *prefixIndex[T]) remove(prefix string, value T) {
	delete(x.values[prefix], value)
	x.len--
	if len(x.values[prefix]) > 0 {
		return
	}
	delete(x.values, prefix)
	x.lengths[len(prefix)]--
	if x.lengths[len(prefix)] == 0 {
		delete(x.lengths, len(prefix))
	}
}

// match calls f for the values whose prefix matches name, and returns their number.
func (x *prefixIndex[T]) match(name string, f func(T)) (matched int) {
	for length := range x.lengths {
		if length > len(name) {
			continue
		}
		for value := range x.values[name[:length]] {
			f(value)
			matched++
		}
	}
	return matched
}

func (x *prefixIndex[T]) each(f func(T)) {
	for _, values := range x.values {
		for value := range values {
			f(value)
		}
	}
}
