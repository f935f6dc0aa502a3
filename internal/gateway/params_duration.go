package gateway

import (
	"fmt"
	"strings"

	"github.com/coordd/coordd/internal/duration"
)

// inSeconds rewrites a duration such as 500ms or 1d12h in the notation of protobuf JSON, exact to
// the nanosecond. Any other text is returned unchanged, so that decoding reports the error.
func inSeconds(text string) string {
	d, err := duration.Parse(text)
	if err != nil {
		return text
	}
	ns, sign := uint64(d), ""
	if d < 0 {
		ns, sign = -ns, "-"
	}
	seconds := strings.TrimRight(fmt.Sprintf("%s%d.%09d", sign, ns/1e9, ns%1e9), "0")
	return strings.TrimSuffix(seconds, ".") + "s"
}
