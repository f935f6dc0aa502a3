package coorddv1

import "fmt"

// FutureIndex is the error of a read whose min_index is beyond index, which a linearizable read has shown.
func FutureIndex(minIndex, index uint64) *Error {
	return NewError(CodeBadRequest, fmt.Sprintf("index %d is in the future: the cluster is at %d; name the index of one of its answers", minIndex, index))
}
