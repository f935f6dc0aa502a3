package daemon

import "runtime"

// handshakesPerRound is the number of TLS handshakes that start in one round of Go's scheduler, for
// each CPU.
const handshakesPerRound = 4

// handshakeTurns belongs to the process, as the scheduler does.
var handshakeTurns = make(chan struct{}, handshakesPerRound*runtime.GOMAXPROCS(0))

// paceHandshake makes a burst of new clients queue here. A thousand runnable handshakes would delay
// the heartbeats until another node starts an election. A turn covers no I/O, so a slow client cannot
// keep it.
func paceHandshake() {
	handshakeTurns <- struct{}{}
	runtime.Gosched()
	<-handshakeTurns
}
