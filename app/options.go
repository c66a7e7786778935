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

// Options are values that are fixed when the thing that they shape is made: a
// client, a transaction, a snapshot, a scan, a raw view. Of options that contradict
// each other the last one wins. A nil option changes nothing.

// ClientOption shapes a client; see [New].
type ClientOption interface{ applyClient(*clientSettings) }

// TxnOption shapes a transaction; see [Client.Begin] and [Client.Update].
type TxnOption interface{ applyTxn(*Txn) }

// SnapshotOption shapes a snapshot; see [Client.SnapshotAt].
type SnapshotOption interface{ applySnapshot(*readSettings) }

// RawOption shapes a raw view; see [Client.Raw].
type RawOption interface{ applyRaw(*rawSettings) }

// ReadOption shapes whatever reads at a timestamp.
type ReadOption interface {
	TxnOption
	SnapshotOption
}

// PriorityOption is valid for everything that sends requests.
type PriorityOption interface {
	TxnOption
	SnapshotOption
	RawOption
	RangeOption
}

// Limits bound in bytes what is written. A zero field means its default.
type Limits struct {
	// Key bounds a key; 65,535 is the most. The default for keys that a transaction writes
	// is 7,279, which is what TiKV takes unless its own limit (storage.max-key-size, 8 KiB
	// for the encoded key) was raised; with [WithKeyspace] it is 7,275. For raw keys, and
	// for reads, it is 65,535.
	Key int
	// Entry bounds a key with its value in a transaction. The default is 6 MiB
	// (client-go: TxnEntrySizeLimit); TiKV's raft-entry-max-size is 8 MiB.
	Entry int
	// Txn bounds all entries of a transaction together. The default is 100 MiB
	// (client-go: TxnTotalSizeLimit).
	Txn int
	// Value bounds a raw value. The default is 64 MiB. TiKV refuses what does not fit into
	// its raft-entry-max-size, 8 MiB unless it was raised, but only once it has all of it.
	Value int
}

func (l *Limits) setDefaults() {
	l.Key = cmp.Or(l.Key, buffer.MaxKeySize)
	l.Entry = cmp.Or(l.Entry, 6<<20)
	l.Txn = cmp.Or(l.Txn, 100<<20)
	l.Value = cmp.Or(l.Value, 64<<20)
}

// DefaultTimeout is the time that a call has when its context has no deadline.
const DefaultTimeout = 40 * time.Second

type clientSettings struct {
	connection Connection
	// nilTLS: WithTLSConfig was given nil.
	nilTLS  bool
	timeout time.Duration
	limits  Limits
	// writtenKey bounds the keys that transactions write.
	writtenKey int
	// keyspace is the name of the one to which the client is confined, if it is.
	keyspace string
	confined bool
	logger   *slog.Logger
	observer ports.Observer
	hooks    []Hook
	// recorder is nil without a flight recorder.
	recorder *flightRecorder
	record   recordOption
	// zone is where the client runs, empty if that is unknown.
	zone string
	// forwarding lets requests go through other stores.
	forwarding bool
	// checkEachRead asks PD for the safe point after each read.
	checkEachRead bool
	// tidbOrigin lets requests name TiDB as their origin.
	tidbOrigin bool
	// fastCommits allows commits with fewer requests than two phases need; txnDefaults are the first options of every
	// transaction.
	fastCommits bool
	txnDefaults []TxnOption
	// attributes are those of all requests, unless an option of the operation changes them.
	attributes ports.Attributes
	// The rest is for simulated clusters and tests.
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
	if s.confined {
		longest -= key.PrefixLen
	}
	s.writtenKey = cmp.Or(s.limits.Key, longest)
	s.limits.setDefaults()
	s.logger = safeLogger(s.logger)
	_, wrongHook := hooksOf(s.hooks, nil)
	switch {
	case s.recorder != nil && (s.recorder.events < 1 || s.recorder.events > maxRecorded):
		return s, misuse(op, "WithFlightRecorder", "events not between 1 and 1,000,000")
	case wrongHook != "":
		return s, misuse(op, "WithHooks", wrongHook)
	case s.record.validate() != "":
		return s, misuse(op, "WithRecord", s.record.validate())
	case s.confined && checkKeyspaceName(s.keyspace) != "":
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

// WithDefaultTimeout bounds calls whose context has no deadline. The default is
// [DefaultTimeout]; d must be positive.
func WithDefaultTimeout(d time.Duration) ClientOption { return defaultTimeout(d) }

type defaultTimeout time.Duration

func (o defaultTimeout) applyClient(s *clientSettings) { s.timeout = time.Duration(o) }

// WithLimits bounds what is written. The defaults are those of [Limits].
func WithLimits(l Limits) ClientOption { return limitsOption(l) }

type limitsOption Limits

func (o limitsOption) applyClient(s *clientSettings) { s.limits = Limits(o) }

// WithLogger lets the client log. The default is silence. Lost outcomes, locks left behind, transactions that were
// not ended, a PD that returns no safe point and servers that are too old for some feature are warnings, broken
// invariants and panics in hooks are errors, everything else is for debugging. A handler that panics loses its record
// and does no other harm.
//
// What PD's library logs keeps its level; a line that repeats is logged every ten seconds.
// That library has one logger for the whole process: where several clients are open, its
// lines go to each of their loggers, and where the program has set a logger of pingcap/log
// itself, only there.
func WithLogger(l *slog.Logger) ClientOption { return loggerOption{l} }

type loggerOption struct{ logger *slog.Logger }

func (o loggerOption) applyClient(s *clientSettings) {
	s.logger, s.connection.Logger = o.logger, o.logger
}

// WithObserver lets an observer watch the client. The default is none. It is called on the
// goroutines of calls and on the client's own. A panic in one of its methods is reported in
// the client's log and does no other harm.
func WithObserver(o ports.Observer) ClientOption { return observerOption{o} }

type observerOption struct{ observer ports.Observer }

func (o observerOption) applyClient(s *clientSettings) { s.observer = o.observer }

// WithKnobs sets the limits that shape what the client does. The default is
// [sm.DefaultKnobs]. For simulated clusters and tests.
func WithKnobs(k sm.Knobs) ClientOption { return knobsOption(k) }

type knobsOption sm.Knobs

func (o knobsOption) applyClient(s *clientSettings) { s.knobs = sm.Knobs(o) }

// WithHost says how callers wait. The default is that they block their goroutines.
// For simulated clusters.
func WithHost(h drive.Host) ClientOption { return hostOption(h) }

type hostOption drive.Host

func (o hostOption) applyClient(s *clientSettings) { s.host = drive.Host(o) }

// WithSeed fixes the origin of the client's randomness (the jitter of pauses and of
// cache entries). The default is drawn. For simulated clusters.
func WithSeed(seed uint64) ClientOption { return seedOption(seed) }

type seedOption uint64

func (o seedOption) applyClient(s *clientSettings) { s.seed = uint64(o) }

// WithVisitor counts the transitions of all machines. For simulated clusters.
func WithVisitor(v sm.Visitor) ClientOption { return visitorOption{v} }

type visitorOption struct{ visitor sm.Visitor }

func (o visitorOption) applyClient(s *clientSettings) { s.visitor = o.visitor }

// WithPanics lets the panic of a broken invariant through, instead of an
// [ErrInternal]. For simulated clusters and tests.
func WithPanics() ClientOption { return panicsOption{} }

type panicsOption struct{}

func (panicsOption) applyClient(s *clientSettings) { s.letPanic = true }

type readSettings struct {
	attributes   ports.Attributes
	notFillCache bool
	isolation    ports.Isolation
	// cached: each key is read once.
	cached bool
	// replicas are what options have chosen, nil for nothing; replicaRead says that the policy was among it. A pointer,
	// since programs compare snapshots. zone is the client's.
	replicaRead bool
	replicas    *ports.Replicas
	zone        string
	// cost is where calls report their cost; nil if they do not.
	cost *costs
}

// reads are the settings of reads without options.
func (s *clientSettings) reads() readSettings {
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

// NotFillCache keeps what is read out of the stores' block caches, as suits scans of data that no other reader needs.
// By default reads fill them.
func NotFillCache() ReadOption { return notFillCache{} }

type notFillCache struct{}

func (o notFillCache) applyTxn(t *Txn)             { o.applySnapshot(&t.snapshot.options) }
func (notFillCache) applySnapshot(s *readSettings) { s.notFillCache = true }

// RequestOption is valid for transactions, snapshots, raw views and jobs over ranges.
type RequestOption = PriorityOption

// ResourceTag labels requests in the stores' statistics of statements, as TiKV's Top SQL shows them. The default is no
// label.
func ResourceTag(tag []byte) RequestOption { return resourceTag(tag) }

type resourceTag string

func (o resourceTag) applyTxn(t *Txn)               { o.applySnapshot(&t.snapshot.options) }
func (o resourceTag) applySnapshot(s *readSettings) { s.attributes.ResourceGroupTag = string(o) }
func (o resourceTag) applyRaw(s *rawSettings)       { s.options.Attributes.ResourceGroupTag = string(o) }
func (o resourceTag) applyRange(s *rangeSettings)   { s.attributes.ResourceGroupTag = string(o) }

// RequestSource labels requests in TiKV's accounting of resources. The default is no
// label.
func RequestSource(label string) ReadOption { return requestSource(label) }

type requestSource string

func (o requestSource) applyTxn(t *Txn)               { o.applySnapshot(&t.snapshot.options) }
func (o requestSource) applySnapshot(s *readSettings) { s.attributes.RequestSource = string(o) }
