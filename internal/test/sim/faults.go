package sim

import "slices"

// fault is one kind of injectable failure.
type fault struct {
	kind   string
	weight int // relative frequency; scaled per seed
	// do injects the fault, usually into the given node, and schedules its end. It must draw
	// randomness from w.act. It returns false if the fault is not applicable now.
	do func(w *world, n *node) bool
}

// allFaults lists the faults that disturb can choose in any seed.
var allFaults = slices.Concat(processFaults, networkFaults, clockFaults, wallFaults, diskFaults, clientFaults, stormFaults, idFaults)

// consequences lists the faults that are not chosen directly but arise from the nodes' own activity
// while faults are enabled.
var consequences = slices.Concat(processConsequences, diskConsequences, clientConsequences)

// FaultKinds returns the names of all fault kinds. Each must occur in a run of many seeds.
func FaultKinds() (kinds []string) {
	for _, f := range slices.Concat(allFaults, datagramFaults, sleepFaults, disconnectFaults, stretchFaults) {
		kinds = append(kinds, f.kind)
	}
	return append(kinds, consequences...)
}

// swarm is the subset of faults that one seed uses, with their rates. Some states are reachable
// only when few kinds of faults are active (swarm testing, Groce et al., ISSTA 2012).
type swarm struct {
	faults []fault
	total  int // sum of the weights
}

// chooseFaults selects the faults for this seed.
func (w *world) chooseFaults() (s swarm) {
	rnd := newStream(w.opt.Seed, "swarm", 0)
	among := 1 + rnd.intn(4) // each kind is used with probability 1/among
	for _, f := range allFaults {
		if rate := f.weight << rnd.intn(4); rnd.chance(among) {
			s.faults = append(s.faults, fault{f.kind, rate, f.do})
			s.total += rate
		}
	}
	if len(s.faults) == 0 {
		f := allFaults[rnd.intn(len(allFaults))]
		s = swarm{[]fault{f}, f.weight}
	}
	if w.udp.on {
		s.add(datagramFaults, newStream(w.opt.Seed, "swarm of datagrams", 0))
	}
	if rnd := newStream(w.opt.Seed, "swarm of sleeps", 0); rnd.chance(3) {
		s.add(sleepFaults, rnd)
	}
	if w.disconnects.on {
		s.add(disconnectFaults, newStream(w.opt.Seed, "swarm of disconnects", 0))
	}
	if w.opt.Seed%FirstHTTPSeed >= firstStretchSeed && w.opt.Seed%5 == 4 {
		s.add(stretchFaults, newStream(w.opt.Seed, "swarm of stretches", 0))
	}
	if isLeaseSeed(w.opt.Seed) {
		s.add(leaseFaults, newStream(w.opt.Seed, "swarm of leases", 0))
	}
	return s
}

// add selects from faults that only some seeds have, using a separate random stream.
func (s *swarm) add(faults []fault, rnd stream) {
	for _, f := range faults {
		if rnd.chance(2) {
			rate := f.weight << rnd.intn(4)
			s.faults = append(s.faults, fault{f.kind, rate, f.do})
			s.total += rate
		}
	}
}

// draw returns a weighted random fault.
func (s *swarm) draw(rnd *stream) *fault {
	k := rnd.intn(s.total)
	for i := range s.faults {
		if k -= s.faults[i].weight; k < 0 {
			return &s.faults[i]
		}
	}
	panic("the weights of the faults do not add up")
}

// disturb injects one fault.
func (w *world) disturb() {
	if !w.faulty || !w.decide(faultChain, w.opt.Pace.Disturb, w.disturb) {
		return
	}
	for range 4 {
		n := w.anyNode()
		if l := w.leader(); l != nil && w.chance(3) {
			n = l
		}
		if f := w.kinds.draw(w.act); f.do(w, n) {
			w.happened(f.kind)
			return
		}
	}
}

// happened counts a fault.
func (w *world) happened(kind string) {
	w.report.Faults[kind]++
	w.minute.all++
	if w.opt.planted != nil {
		w.opt.planted(w, kind)
	}
	w.note("fault: %s", kind)
}
