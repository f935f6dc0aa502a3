package node

import (
	"fmt"
	"math"
	"math/rand/v2"
	"reflect"
	"regexp"
	"slices"
	"time"

	"github.com/coordd/coordd/pkg/raft/storage/badgerlog"
	"github.com/coordd/coordd/pkg/raft/storage/snapstore"
	peerhttp "github.com/coordd/coordd/pkg/transport/http"
	"github.com/coordd/coordd/pkg/transport/inmem"
	"github.com/coordd/coordd/pkg/transport/tcp"
	"github.com/coordd/coordd/pkg/transport/udp"
)

// drawnConfig holds the settings of all components of a member.
type drawnConfig struct {
	Node          Config
	Policy        LogSize
	Log           badgerlog.Options
	Store         snapstore.Options
	Inmem         inmem.Config
	TCP           tcp.Config
	UDP           udp.Config
	HTTP          peerhttp.Config
	OmitSnapshots bool
	TLS           bool
}

// candidates maps a field's path in drawnConfig, or else its type, to the values to draw from. A
// new numeric or boolean field is therefore covered without a change here.
type candidates map[string][]any

var commonCandidates = candidates{
	"bool":          {false, true},
	"int":           {0, -1, 1, 2, 100, 4096, 1 << 20, math.MaxInt, math.MinInt},
	"int64":         {0, -1, 1, 4096, 1 << 20, int64(math.MaxInt64), int64(math.MinInt64)},
	"uint32":        {0, 1, uint32(math.MaxUint32)},
	"uint64":        {0, 1, 7, uint64(math.MaxUint64)},
	"float64":       {0, -1, 1e-12, 0.1, 0.99, 1, 2, math.MaxFloat64, math.Inf(1), math.NaN()},
	"time.Duration": {0, -1, 1, time.Millisecond, time.Second, time.Minute, int64(math.MaxInt64)},

	"Node.Compaction":   {0, 1, 2, 3, 255},
	"Node.Standby":      nil, // a cluster needs a member that campaigns
	"Log.MemTableBytes": {0, -1, 1, 256 << 10, 300_001, 8 << 20, int64(math.MaxInt64)},
	"Log.ReserveBytes":  {0, -1, 1, int64(1 << 50), int64(math.MaxInt64), int64(math.MinInt64)},
	"UDP.DatagramSize":  {0, -1, 1, udp.MinDatagramSize, udp.MaxDatagramSize, math.MaxInt},
	"HTTP.Path":         {"", "/", "peer", "/a b", "/a?b", "/a%zz", "/a/../b"},
	"HTTP.Version":      {"", "auto", "1", "2", "3"},
	// A longer interval delays the reconnection, as requested, beyond the test's timeout.
	"Inmem.RetryInterval": {0, -1, 1, time.Second},
}

// realTimeCandidates omit the values that are valid, but need an idle machine or a long wait.
var realTimeCandidates = candidates{
	"time.Duration":                      {-1, 1, time.Minute, int64(math.MaxInt64)},
	"Node.ElectionTimeoutMin":            {-1, 1, int64(math.MaxInt64)},
	"Node.ElectionTimeoutMax":            {0, -1, 1, int64(math.MaxInt64)},
	"Node.Limits.SnapshotBytesPerSecond": {0, -1, 4096, math.MaxInt},
	"TCP.BackoffMin":                     {0, -1, 1, time.Second},
	"TCP.BlockSize":                      {0, -1, 100, 1 << 20, math.MaxInt},
}

// drawnField is a field of drawnConfig that differs from the base configuration.
type drawnField struct {
	path, name string
	index      []int
	value      reflect.Value
}

func (f drawnField) String() string { return fmt.Sprintf("%s=%v", f.path, f.value) }

// drawFields draws values for about a third of the fields in the given parts of drawnConfig.
func drawFields(random *rand.Rand, from candidates, parts ...string) (drawn []drawnField) {
	var visit func(field reflect.StructField, path string, index []int)
	visit = func(field reflect.StructField, path string, index []int) {
		if field.Type.Kind() == reflect.Struct {
			for i := range field.Type.NumField() {
				if inner := field.Type.Field(i); inner.IsExported() && inner.Name != "TCP" {
					visit(inner, path+"."+inner.Name, slices.Concat(index, inner.Index))
				}
			}
			return
		}
		values, listed := from[path]
		if !listed {
			values = from[field.Type.String()]
		}
		if len(values) > 0 && random.IntN(3) == 0 {
			value := reflect.ValueOf(values[random.IntN(len(values))]).Convert(field.Type)
			drawn = append(drawn, drawnField{path, field.Name, index, value})
		}
	}
	for _, part := range parts {
		field, _ := reflect.TypeFor[drawnConfig]().FieldByName(part)
		visit(field, part, field.Index)
	}
	return drawn
}

func (c drawnConfig) with(fields []drawnField) drawnConfig {
	for _, f := range fields {
		reflect.ValueOf(&c).Elem().FieldByIndex(f.index).Set(f.value)
	}
	return c
}

// withoutNamedFields returns the fields that err does not name.
func withoutNamedFields(fields []drawnField, err error) []drawnField {
	words := regexp.MustCompile(`\w+`).FindAllString(err.Error(), -1)
	return slices.DeleteFunc(slices.Clone(fields), func(f drawnField) bool { return slices.Contains(words, f.name) })
}
