package machine

import "github.com/coordd/coordd/pkg/idgen"

// Clock returns the wall clock of [View.ClockSeen] with the cluster time at which it was seen.
func (v *View) Clock() idgen.Clock { return v.s.clock }

// MarkQuotaUsed returns the used share of the fullest quota of marks: the cluster's or a namespace's.
// At 1, no job begins there.
func (v *View) MarkQuotaUsed() float64 {
	most := 0
	v.s.marksIn.Ascend("", func(_ string, n int) bool {
		most = max(most, n)
		return true
	})
	return max(float64(most)/MaxMarksPerNamespace, float64(v.s.marks.Len())/MaxMarks)
}
