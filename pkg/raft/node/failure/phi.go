package failure

import (
	"math"
	"time"
)

// Detector is a failure detector for one member.
type Detector interface {
	// Heard records a response from the member.
	Heard(now time.Duration)
	// Level returns the suspicion level, where 0 means no suspicion. The level never decreases
	// until the next call to Heard.
	Level(now time.Duration) float64
	// Failed reports whether the suspicion level has reached the failure threshold.
	Failed(now time.Duration) bool
}

// Default values for PhiConfig.
const (
	// DefaultThreshold is the default for PhiConfig.Threshold.
	DefaultThreshold = 16
	// DefaultSamples is the default for PhiConfig.Samples.
	DefaultSamples = 100
	// DefaultMinDeviation is the default for PhiConfig.MinDeviation.
	DefaultMinDeviation = 500 * time.Millisecond
)

// PhiConfig configures a Phi. Zero fields use the defaults.
type PhiConfig struct {
	Threshold float64 // φ at which a member is considered failed; default 16
	Samples   int     // number of intervals in the window; default 100
	// MinDeviation is the lower bound for σ. It keeps a member with very regular responses from
	// being declared failed after a slight delay. The default is 500 ms.
	MinDeviation time.Duration
	Pause        time.Duration // tolerated delay beyond the mean interval; default 0
	// Expected is the initial estimate of the interval. It seeds the window with two samples, 25%
	// below and 25% above this value.
	Expected time.Duration
}

// Phi is the φ accrual failure detector.
type Phi struct {
	cfg          PhiConfig
	ring         []float64 // recent intervals in seconds; the oldest is overwritten
	next         int
	hasHeartbeat bool
	last         time.Duration
}

var _ Detector = (*Phi)(nil)

// NewPhi returns a detector for a member that has not responded yet.
func NewPhi(cfg PhiConfig) *Phi {
	if cfg.Threshold <= 0 {
		cfg.Threshold = DefaultThreshold
	}
	if cfg.Samples <= 0 {
		cfg.Samples = DefaultSamples
	}
	if cfg.MinDeviation <= 0 {
		cfg.MinDeviation = DefaultMinDeviation
	}
	p := &Phi{cfg: cfg}
	quarter := cfg.Expected / 4
	p.add(cfg.Expected - quarter)
	p.add(cfg.Expected + quarter)
	return p
}

func (p *Phi) add(interval time.Duration) {
	if len(p.ring) < p.cfg.Samples {
		p.ring = append(p.ring, interval.Seconds())
		return
	}
	p.ring[p.next] = interval.Seconds()
	p.next = (p.next + 1) % len(p.ring)
}

// Heard implements Detector.
func (p *Phi) Heard(now time.Duration) {
	if p.hasHeartbeat {
		p.add(max(now-p.last, 0))
	}
	p.hasHeartbeat = true
	p.last = max(now, p.last)
}

// Level implements Detector by returning φ.
func (p *Phi) Level(now time.Duration) float64 {
	if !p.hasHeartbeat {
		return 0
	}
	mean, deviation := p.spread()
	return phi((now - p.last).Seconds(), mean+p.cfg.Pause.Seconds(), max(deviation, p.cfg.MinDeviation.Seconds()))
}

// Failed implements Detector.
func (p *Phi) Failed(now time.Duration) bool {
	return p.hasHeartbeat && p.Level(now) >= p.cfg.Threshold
}

// spread returns the mean and standard deviation of the recorded intervals, in seconds.
func (p *Phi) spread() (mean, deviation float64) {
	for _, s := range p.ring {
		mean += s
	}
	mean /= float64(len(p.ring))
	for _, s := range p.ring {
		deviation += (s - mean) * (s - mean)
	}
	return mean, math.Sqrt(deviation / float64(len(p.ring)))
}

// phi evaluates the formula in the package documentation. t is the time since the last response,
// and expected is the mean interval plus the pause.
func phi(t, expected, deviation float64) float64 {
	y := (t - expected) / deviation
	e := math.Exp(-y * (1.5976 + 0.070566*y*y))
	if t > expected {
		return -math.Log10(e / (1 + e))
	}
	return -math.Log10(1 - 1/(1+e))
}
