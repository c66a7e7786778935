package app

import (
	"cmp"
	"log/slog"
	"math/rand/v2"
	"time"

	"github.com/tikvx/tikvx/app/drive"
	"github.com/tikvx/tikvx/core/buffer"
	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// Options are applied when a client, transaction, snapshot, scan or raw view is created, and cannot be changed later.
// If options conflict, the last one wins. Nil options are ignored.

// ClientOption configures a client; see [New].
type ClientOption interface{ applyClient(*clientSettings) }

// TxnOption configures a transaction; see [Client.Begin] and [Client.Update].
type TxnOption interface{ applyTxn(*Txn) }

// SnapshotOption configures a snapshot; see [Client.SnapshotAt].
type SnapshotOption interface{ applySnapshot(*readSettings) }

// RawOption configures a raw view; see [Client.Raw].
type RawOption interface{ applyRaw(*rawSettings) }

// ReadOption configures the reads of a transaction or a snapshot.
type ReadOption interface {
	TxnOption
	SnapshotOption
}

// PriorityOption is an option for transactions, snapshots, raw views and range jobs. [RequestOption] is the same type.
type PriorityOption interface {
	TxnOption
	SnapshotOption
	RawOption
	RangeOption
}

// Limits are a client's size limits for keys, values and transactions, in bytes ([Limit] caps the pairs of a scan
// instead). A zero field selects its default. See [WithLimits].
type Limits struct {
	// Key is the maximum size of a key, at most 65,535. For keys that a transaction writes, the default is 7,279, or 7,275
	// with [WithKeyspace]: the most that TiKV accepts by default (storage.max-key-size, 8 KiB for the encoded key). For
	// raw keys and for reads, the default is 65,535.
	Key int
	// Entry is the maximum size of a key plus its value in a transaction. The default is 6 MiB (client-go:
	// TxnEntrySizeLimit); TiKV's raft-entry-max-size is 8 MiB.
	Entry int
	// Txn is the maximum total size of a transaction's entries. The default is 100 MiB (client-go: TxnTotalSizeLimit).
	Txn int
	// Value is the maximum size of a raw value. The default is 64 MiB. TiKV rejects a value that exceeds its
	// raft-entry-max-size (8 MiB by default), but only after it has received the whole value.
	Value int
}

func (l *Limits) setDefaults() {
	l.Key = cmp.Or(l.Key, buffer.MaxKeySize)
	l.Entry = cmp.Or(l.Entry, 6<<20)
	l.Txn = cmp.Or(l.Txn, 100<<20)
	l.Value = cmp.Or(l.Value, 64<<20)
}

// DefaultTimeout is the timeout of a call whose context has no deadline.
const DefaultTimeout = 40 * time.Second

type clientSettings struct {
	connection Connection
	// nilTLS is set if WithTLSConfig was called with nil.
	nilTLS  bool
	timeout time.Duration
	limits  Limits
	// maxTxnKeyLen is the maximum length of a key that a transaction writes.
	maxTxnKeyLen int
	// keyspace is the name given to WithKeyspace. It is valid if hasKeyspace is set.
	keyspace    string
	hasKeyspace bool
	logger      *slog.Logger
	observer    ports.Observer
	hooks       []Hook
	// recorder is nil without a flight recorder.
	recorder *recorderOption
	record   recordOption
	// zone is the client's availability zone, or empty if it is unknown.
	zone string
	// forwarding allows requests for an unreachable store to be forwarded by another store.
	forwarding bool
	// checkEachRead makes the client query PD for the GC safe point after each read.
	checkEachRead bool
	// tidbOrigin makes requests declare TiDB as their origin.
	tidbOrigin bool
	// fastCommits enables async commit and one-phase commit.
	fastCommits bool
	// txnDefaults are applied to every transaction before its own options.
	txnDefaults []TxnOption
	// attributes are the default request attributes. The options of an operation override them.
	attributes ports.Attributes
	// The remaining fields are for simulated clusters and tests.
	knobs    sm.Knobs
	host     drive.Host
	seed     uint64
	visitor  sm.Visitor
	letPanic bool
}

// settingsOf applies and checks the options of a client.
func settingsOf(opts []ClientOption) (clientSettings, error) {
	const op = "open"
	s := clientSettings{timeout: DefaultTimeout, knobs: sm.DefaultKnobs(), seed: rand.Uint64()}
	for _, o := range opts {
		if o != nil {
			o.applyClient(&s)
		}
	}
	s.knobs.Forwarding = s.knobs.Forwarding || s.forwarding
	s.knobs.CheckEachRead = s.knobs.CheckEachRead || s.checkEachRead
	s.knobs.FromTiDB = s.knobs.FromTiDB || s.tidbOrigin
	longest := key.DefaultLongest
	if s.hasKeyspace {
		longest -= key.PrefixLen
	}
	s.maxTxnKeyLen = cmp.Or(s.limits.Key, longest)
	s.limits.setDefaults()
	s.logger = safeLogger(s.logger)
	_, hookProblem := hooksOf(s.hooks, nil)
	switch {
	case s.recorder != nil && (s.recorder.events < 1 || s.recorder.events > maxFlightEvents):
		return s, misuse(op, "WithFlightRecorder", "events not between 1 and 1,000,000")
	case hookProblem != "":
		return s, misuse(op, "WithHooks", hookProblem)
	case s.record.validate() != "":
		return s, misuse(op, "WithRecord", s.record.validate())
	case s.hasKeyspace && checkKeyspaceName(s.keyspace) != "":
		return s, misuse(op, "WithKeyspace", checkKeyspaceName(s.keyspace))
	case s.connection.TLS != nil && s.connection.TLS.check() != "":
		return s, misuse(op, "WithTLS", s.connection.TLS.check())
	case s.nilTLS:
		return s, misuse(op, "WithTLSConfig", "nil")
	case s.timeout <= 0:
		return s, misuse(op, "WithDefaultTimeout", "not positive")
	case min(s.limits.Key, s.limits.Entry, s.limits.Txn, s.limits.Value) < 0:
		return s, misuse(op, "WithLimits", "negative")
	case s.limits.Key > buffer.MaxKeySize:
		return s, tooLarge(op, "WithLimits", s.limits.Key, buffer.MaxKeySize)
	}
	return s, nil
}

// WithDefaultTimeout sets the timeout of calls whose context has no deadline. The default is [DefaultTimeout]; d must
// be positive.
func WithDefaultTimeout(d time.Duration) ClientOption { return defaultTimeout(d) }

type defaultTimeout time.Duration

func (o defaultTimeout) applyClient(s *clientSettings) { s.timeout = time.Duration(o) }

// WithLimits sets the size limits for keys, values and transactions. [Limits] lists the defaults.
func WithLimits(l Limits) ClientOption { return limitsOption(l) }

type limitsOption Limits

func (o limitsOption) applyClient(s *clientSettings) { s.limits = Limits(o) }

// WithLogger sets the client's logger. By default nothing is logged. Unknown outcomes, locks left behind, transactions
// that were never finished, a PD that returns no safe point, and servers too old for a feature are logged as warnings.
// Broken invariants and panics in hooks are logged as errors, and everything else at debug level. If the handler
// panics, only that record is lost.
//
// Records from PD's client library keep their level, and a repeated record is logged once every ten seconds. That
// library has one logger per process. If several clients are open, each client's logger receives its records. If the
// program has set a pingcap/log logger itself, only that logger receives them.
func WithLogger(l *slog.Logger) ClientOption { return loggerOption{l} }

type loggerOption struct{ logger *slog.Logger }

func (o loggerOption) applyClient(s *clientSettings) {
	s.logger, s.connection.Logger = o.logger, o.logger
}

// WithObserver sets an observer, which receives client-wide events for metrics, without a context ([WithHooks] follows
// individual calls instead). The default is none. The observer is called on callers' goroutines and on the client's
// own. A panic in one of its methods is recovered and logged.
func WithObserver(o ports.Observer) ClientOption { return observerOption{o} }

type observerOption struct{ observer ports.Observer }

func (o observerOption) applyClient(s *clientSettings) { s.observer = o.observer }

// WithKnobs sets the client's internal tuning parameters. The default is [sm.DefaultKnobs]. For simulated clusters and
// tests.
func WithKnobs(k sm.Knobs) ClientOption { return knobsOption(k) }

type knobsOption sm.Knobs

func (o knobsOption) applyClient(s *clientSettings) { s.knobs = sm.Knobs(o) }

// WithHost sets how callers wait for results. By default they block their goroutines. For simulated clusters.
func WithHost(h drive.Host) ClientOption { return hostOption(h) }

type hostOption drive.Host

func (o hostOption) applyClient(s *clientSettings) { s.host = drive.Host(o) }

// WithSeed seeds the client's random numbers, such as the jitter of backoffs and of cache expiry. The default is a
// random seed. For simulated clusters.
func WithSeed(seed uint64) ClientOption { return seedOption(seed) }

type seedOption uint64

func (o seedOption) applyClient(s *clientSettings) { s.seed = uint64(o) }

// WithVisitor reports every transition of the client's state machines to v. For simulated clusters.
func WithVisitor(v sm.Visitor) ClientOption { return visitorOption{v} }

type visitorOption struct{ visitor sm.Visitor }

func (o visitorOption) applyClient(s *clientSettings) { s.visitor = o.visitor }

// WithPanics makes a broken invariant panic instead of returning [ErrInternal]. For simulated clusters and tests.
func WithPanics() ClientOption { return panicsOption{} }

type panicsOption struct{}

func (panicsOption) applyClient(s *clientSettings) { s.letPanic = true }

type readSettings struct {
	attributes   ports.Attributes
	notFillCache bool
	isolation    ports.Isolation
	// cached enables the read cache, so that each key is read from TiKV only once.
	cached bool
	// replicaRead is set if an option has chosen a replica read policy.
	replicaRead bool
	// replicas holds the replica options, or nil if there are none. It is a pointer so that snapshots stay comparable.
	replicas *ports.Replicas
	// zone is the client's availability zone.
	zone string
	// cost lists the targets of ReportCost, or is nil.
	cost *costTargets
}

// readDefaults returns the settings of a read without options.
func (s *clientSettings) readDefaults() readSettings {
	return readSettings{attributes: s.attributes, zone: s.zone}
}

// HighPriority asks the stores to schedule requests before others. The default is
// normal priority.
func HighPriority() PriorityOption { return priorityOption(ports.PriorityHigh) }

// LowPriority asks the stores to schedule requests after others.
func LowPriority() PriorityOption { return priorityOption(ports.PriorityLow) }

type priorityOption ports.Priority

func (o priorityOption) applyTxn(t *Txn)               { o.applySnapshot(&t.snapshot.options) }
func (o priorityOption) applySnapshot(s *readSettings) { s.attributes.Priority = ports.Priority(o) }
func (o priorityOption) applyRaw(s *rawSettings)       { s.options.Attributes.Priority = ports.Priority(o) }

// NotFillCache keeps the data that is read out of the stores' block caches. Use it for scans of data that other readers
// do not need. By default reads fill the caches.
func NotFillCache() ReadOption { return notFillCache{} }

type notFillCache struct{}

func (o notFillCache) applyTxn(t *Txn)             { o.applySnapshot(&t.snapshot.options) }
func (notFillCache) applySnapshot(s *readSettings) { s.notFillCache = true }

// RequestOption is an option for transactions, snapshots, raw views and range jobs.
type RequestOption = PriorityOption

// ResourceTag sets the resource group tag of requests, by which TiKV's Top SQL groups its statistics. The default is no
// tag.
func ResourceTag(tag []byte) RequestOption { return resourceTag(tag) }

type resourceTag string

func (o resourceTag) applyTxn(t *Txn)               { o.applySnapshot(&t.snapshot.options) }
func (o resourceTag) applySnapshot(s *readSettings) { s.attributes.ResourceGroupTag = string(o) }
func (o resourceTag) applyRaw(s *rawSettings)       { s.options.Attributes.ResourceGroupTag = string(o) }
func (o resourceTag) applyRange(s *rangeSettings)   { s.attributes.ResourceGroupTag = string(o) }

// RequestSource sets the request source, a label in TiKV's resource accounting. The default is no label.
func RequestSource(label string) ReadOption { return requestSource(label) }

type requestSource string

func (o requestSource) applyTxn(t *Txn)               { o.applySnapshot(&t.snapshot.options) }
func (o requestSource) applySnapshot(s *readSettings) { s.attributes.RequestSource = string(o) }
