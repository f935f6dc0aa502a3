package handler

import (
	"regexp"
	"sync"
)

// linkPatterns matches the two stored forms of a link in a deadlock cycle. A link starts with an
// owner, which can be any text, so the patterns are anchored at the end.
var linkPatterns = sync.OnceValues(func() (holder, waiter *regexp.Regexp) {
	const name = `("(?:[^"\\]|\\.)*")`
	holder = regexp.MustCompile(`(?s)^(.*) holds ` + name + ` under fence (\d+) and waits for ` + name + `$`)
	waiter = regexp.MustCompile(`(?s)^(.*) waits for ` + name + ` before the next one$`)
	return holder, waiter
})

// presentCycle rewords the stored links of a deadlock cycle for clients. It does not modify links,
// which is shared with the reply cache.
func presentCycle(links []string) (shown []string) {
	for _, link := range links {
		holder, waiter := linkPatterns()
		link = holder.ReplaceAllString(link, "$1 holds $2 with fencing token $3 and is waiting for $4")
		link = waiter.ReplaceAllString(link, "$1 is queued for $2 ahead of the next waiter in the cycle")
		shown = append(shown, link)
	}
	return shown
}
