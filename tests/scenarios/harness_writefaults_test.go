package scenarios_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/ports"
)

// maxDetour is the maximum extra delay of a request that takes another connection.
const maxDetour = 100 * time.Millisecond

// faultyVerbs are the command types that writeFaults affects: writes, and reads of a transaction's own locks.
var faultyVerbs = []ports.Verb{
	ports.VerbFlush, ports.VerbBufferBatchGet, ports.VerbPrewrite, ports.VerbPessimisticLock,
	ports.VerbPessimisticRollback, ports.VerbCommit, ports.VerbBatchRollback, ports.VerbCheckTxnStatus,
	ports.VerbResolveLock, ports.VerbTxnHeartBeat, ports.VerbRawCompareAndSwap,
}

// rawWriteVerbs are the command types whose reply is a [ports.RawWriteReply]. writeFaults affects them too.
var rawWriteVerbs = []ports.Verb{
	ports.VerbRawPut, ports.VerbRawBatchPut, ports.VerbRawDelete, ports.VerbRawBatchDelete, ports.VerbRawDeleteRange,
}

// writeFaults injects random faults into one client's writes. It rejects some writes before they reach a store. Others
// are applied, at once or later, while the client gets an error that can follow a Raft proposal.
type writeFaults struct {
	world  *sim.World
	random *rand.Rand
	// rate is the fraction of writes that get a fault.
	rate float64
	// maxDelay is the maximum time until a write with a fault reaches its store.
	maxDelay time.Duration
	// detourRate is the fraction of the remaining writes that take another connection, so later requests overtake them.
	detourRate float64
	// onlyResets makes every fault a broken connection, with a request that is applied at once.
	onlyResets bool
	// call is the number of the application's current call. The test sets it.
	call int
	// applied holds the raw keys that stores have written, by call.
	applied map[int]map[string]bool
}

// injectWriteFaults starts to inject faults into the writes of a client.
func injectWriteFaults(w *sim.World, client string, seed uint64) *writeFaults {
	f := &writeFaults{
		world: w, random: rand.New(rand.NewPCG(seed, 1)),
		rate: 0.3, maxDelay: time.Minute, applied: map[int]map[string]bool{},
	}
	for _, verb := range slices.Concat(faultyVerbs, rawWriteVerbs) {
		intercept(w, client, verb, f.onWrite)
	}
	return f
}

func (f *writeFaults) onWrite(x *sim.Exchange) {
	call := f.call
	x.OnReply(func(reply ports.Reply) { f.record(call, x.Request, reply) })
	if f.random.Float64() >= f.rate {
		if f.detourRate != 0 && f.random.Float64() < f.detourRate {
			f.detour(x)
		}
		return
	}
	latency := time.Duration(f.random.IntN(int(20 * time.Millisecond)))
	if !f.onlyResets && f.random.IntN(4) == 0 {
		holdFor(f.world, x, latency, f.rejection(x))
		return
	}
	var delay time.Duration
	if !f.onlyResets && f.random.IntN(3) > 0 {
		delay = time.Duration(float64(f.maxDelay) * f.random.Float64() * f.random.Float64())
	}
	x.OnReply(func(ports.Reply) { x.Drop() })
	x.IgnoreDeadline()
	x.Delay(delay)
	f.world.After(f.world.Now().Add(latency), f.ambiguousError(x))
}

// detour delays a request. Like a real transport, it does not send the request after its deadline.
func (f *writeFaults) detour(x *sim.Exchange) {
	delay := time.Duration(f.random.IntN(int(maxDetour)))
	if f.world.Now().Add(delay) < x.Deadline() {
		x.Delay(delay)
		return
	}
	holdFor(f.world, x, delay, func() { x.FailUnsent(ports.CauseTimeout) })
}

// rejection returns a function that ends the exchange with an error which proves that the write was not applied.
func (f *writeFaults) rejection(x *sim.Exchange) func() {
	faults := []ports.RegionFault{
		{Kind: ports.FaultNotLeader}, {Kind: ports.FaultServerIsBusy}, {Kind: ports.FaultServerIsBusy, Deadline: true},
		{Kind: ports.FaultRegionNotFound, Text: fmt.Sprintf("region %d is missing", x.Header.Region.ID)},
		{Kind: ports.FaultProposalInMergingMode}, {Kind: ports.FaultRegionNotInitialized}, {Kind: ports.FaultDiskFull},
		{Kind: ports.FaultKeyNotInRegion}, {Kind: ports.FaultOther, Text: "raft: proposal dropped"},
		{Kind: ports.FaultRaftEntryTooLarge}, {Kind: ports.FaultFlashbackInProgress},
	}
	i := f.random.IntN(len(faults) + 1)
	if i == len(faults) {
		return func() { x.FailUnsent(ports.CauseConnection) }
	}
	return func() { x.AnswerRegionError(faults[i]) }
}

// ambiguousError returns a function that ends the exchange with an error after which the write may have been applied.
func (f *writeFaults) ambiguousError(x *sim.Exchange) func() {
	if f.onlyResets {
		return func() { x.Fail(ports.CauseConnection) }
	}
	faults := []ports.RegionFault{
		{Kind: ports.FaultStaleCommand}, {Kind: ports.FaultUndeterminedResult},
		{Kind: ports.FaultRegionNotFound, Text: fmt.Sprintf("region %d not found", x.Header.Region.ID)},
		{Kind: ports.FaultOther, Text: "TiKV is Closing"},
	}
	causes := []ports.CauseKind{
		ports.CauseTimeout, ports.CauseConnection, ports.CauseHung, ports.CauseMalformed, ports.CauseRejected,
	}
	texts := []string{"stale command", "undetermined write result", "storage is closed"}
	verb, n := x.Request.Verb(), len(faults)+len(causes)
	if slices.Contains(rawWriteVerbs, verb) {
		n += len(texts)
	}
	switch i := f.random.IntN(n); {
	case i < len(faults):
		return func() { x.AnswerRegionError(faults[i]) }
	case i < len(faults)+len(causes):
		return func() { x.Fail(causes[i-len(faults)]) }
	default:
		return func() { x.Answer(&ports.RawWriteReply{Of: verb, Text: texts[i-len(faults)-len(causes)]}) }
	}
}

// record saves the raw keys that a store has written. A range counts as its first key.
func (f *writeFaults) record(call int, req ports.Request, reply ports.Reply) {
	if reply.Region() != nil {
		return
	}
	if r, ok := reply.(*ports.RawCompareAndSwapReply); ok && !r.Succeeded {
		return
	}
	var keys [][]byte
	switch r := req.(type) {
	case *ports.RawPutRequest:
		keys = [][]byte{r.Key}
	case *ports.RawDeleteRequest:
		keys = [][]byte{r.Key}
	case *ports.RawCompareAndSwapRequest:
		keys = [][]byte{r.Key}
	case *ports.RawDeleteRangeRequest:
		keys = [][]byte{r.Range.Start}
	case *ports.RawBatchDeleteRequest:
		keys = r.Keys
	case *ports.RawBatchPutRequest:
		for i := range r.Pairs {
			keys = append(keys, r.Pairs[i].Key)
		}
	}
	if f.applied[call] == nil {
		f.applied[call] = map[string]bool{}
	}
	for _, k := range keys {
		f.applied[call][string(k)] = true
	}
}
