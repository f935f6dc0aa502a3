package cli

import (
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/term"
)

// progressPeriod is the refresh interval of a progress line. It is also the initial delay, so short
// operations show no progress.
const progressPeriod = 200 * time.Millisecond

// progress is a one-line progress indicator on the terminal. A nil progress shows nothing.
type progress struct {
	out   io.Writer
	next  time.Time
	shown bool
}

// newProgress returns nil if stderr is not a terminal or the output format is JSON or YAML.
func newProgress(cmd *cobra.Command, format outputFormat) *progress {
	return progressOn(cmd.ErrOrStderr(), format)
}

func progressOn(out io.Writer, format outputFormat) *progress {
	if format != outputText || !isTerminal(out) || os.Getenv("TERM") == "dumb" {
		return nil
	}
	return &progress{out: out, next: time.Now().Add(progressPeriod)}
}

func isTerminal(w io.Writer) bool {
	f, ok := w.(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}

// due reports whether the line should be refreshed.
func (p *progress) due() bool { return p != nil && !time.Now().Before(p.next) }

// show displays the current activity, its completed fraction (negative if unknown), and details.
func (p *progress) show(activity string, fraction float64, detail string) {
	if !p.due() {
		return
	}
	p.next = time.Now().Add(progressPeriod)
	p.shown = true
	bar := ""
	if fraction >= 0 {
		const width = 30
		fraction = min(fraction, 1)
		full := int(fraction * width)
		bar = fmt.Sprintf(" [%s%s] %3.0f%%", strings.Repeat("=", full), strings.Repeat(" ", width-full), 100*fraction)
	}
	fmt.Fprintf(p.out, "\r%s%s %s\x1b[K", activity, bar, detail)
}

// showBytes implements datadir.Progress.
func (p *progress) showBytes(activity string, done, total int64) {
	if p.due() { // called for every block, so avoid formatting needlessly
		p.show(activity, float64(done)/float64(max(total, 1)), bytesText(uint64(done)))
	}
}

// showElapsed shows the elapsed part of d until stop is called. Call stop before printing anything
// else.
func (p *progress) showElapsed(activity string, d time.Duration) (stop func()) {
	return p.onTick(func(elapsed time.Duration) {
		p.show(activity, float64(elapsed)/float64(d), fmt.Sprintf("%v of %v", elapsed.Round(time.Second), d))
	})
}

// showWaiting shows a message after one second, and erases it when stop is called.
func (p *progress) showWaiting(message string) (stop func()) {
	done := p.onTick(func(elapsed time.Duration) {
		if elapsed < time.Second {
			return
		}
		text := fmt.Sprintf("%s, %v", message, elapsed.Round(time.Second))
		// Truncate the text, because a wrapped line cannot be erased.
		if width, _, err := term.GetSize(int(p.out.(*os.File).Fd())); err == nil && width > 3 && len(text) > width-2 {
			text = text[:width-3] + "…"
		}
		p.show(text, -1, "")
	})
	return func() {
		done()
		p.end()
	}
}

// onTick calls f every progressPeriod until stop is called.
func (p *progress) onTick(f func(elapsed time.Duration)) (stop func()) {
	if p == nil {
		return func() {}
	}
	stopped, done := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(done)
		begin, tick := time.Now(), time.NewTicker(progressPeriod)
		defer tick.Stop()
		for {
			select {
			case <-stopped:
				return
			case <-tick.C:
				f(time.Since(begin))
			}
		}
	}()
	return func() {
		close(stopped)
		<-done
	}
}

// end erases the progress line.
func (p *progress) end() {
	if p != nil && p.shown {
		fmt.Fprint(p.out, "\r\x1b[K")
		p.shown = false
	}
}
