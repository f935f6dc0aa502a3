package verb

import (
	"slices"
	"time"
)

// Request limits that the service enforces.
const (
	MaxRequestBytes  = 256 << 10            // body of one request
	MaxBatchCommands = 1024                 // commands in one batch
	MaxIDTexts       = 1000                 // IDs from one IDNext
	MaxTimestamps    = 1_000_000            // timestamps from one TSWindow
	MaxPeriod        = 365 * 24 * time.Hour // job period
)

// Request limits that the state machine enforces, for callers that validate before sending. The
// machine keeps its own constants because they are replicated behaviour; a test compares them.
const (
	MaxOwnerBytes    = 256
	MaxMetadataBytes = 4 << 10                   // keys and values together
	MaxNames         = 256                       // locks in one LockAcquireAll
	MaxLimit         = 1<<31 - 1                 // semaphore size
	MaxDelay         = 24 * time.Hour            // lock-delay
	MaxKeep          = 10 * 365 * 24 * time.Hour // mark retention
	MaxTTL           = 24 * time.Hour            // session TTL
)

// Metric labels for the limits that can reject a request. The first seven are reported by the state
// machine.
var (
	QuotaSessions  = addQuota("sessions")
	QuotaLocks     = addQuota("locks")
	QuotaSequences = addQuota("sequences")
	QuotaPools     = addQuota("pools")
	QuotaMarks     = addQuota("marks")
	QuotaShards    = addQuota("shards")
	QuotaRecords   = addQuota("quotas")
	QuotaPayload   = addQuota("payload") // request size
	QuotaRate      = addQuota("rate")    // requests per second per namespace
	QuotaClient    = addQuota("client")  // one client's request rate and requests in flight
)

var quotas []string

func addQuota(label string) string {
	quotas = append(quotas, label)
	return label
}

// Quotas returns all quota labels.
func Quotas() []string { return slices.Clone(quotas) }

// DefaultInt53Pool is the default worker pool of int53 IDs. The default pool of snowflakes has too
// many workers for their layout.
const DefaultInt53Pool = "default-int53"
