package run

import (
	"fmt"
	"io"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/adapters/sim/load"
	"github.com/tikvx/tikvx/app"
)

// The shape of a run beside that of a seed, in which a store falls ill and stays so, and calls of every patience come
// one after the other ([load.PatienceLoad]): an illness lasts for illTime, or until servedEnough calls were served.
const (
	illTime      = 10 * time.Minute
	servedEnough = 40
)

// illFaults are what may go wrong besides. None of them costs a call its answer: several such calls in a row would
// exceed the bound by chance.
var illFaults = sim.FaultsOf(sim.FaultDuplicate, sim.FaultLateDuplicate, sim.FaultSplit, sim.FaultTransfer,
	sim.FaultOracleGap, sim.FaultOracleSlow, sim.FaultStaleCommand)

// steadyDeadlines are those of programs that give all calls the same one. They lie around the backoff for a busy store.
var steadyDeadlines = [...]time.Duration{
	3 * time.Second, 100 * time.Millisecond, 5 * time.Second, time.Second, 10 * time.Second,
}

// endurance is what such a run came to.
type endurance struct {
	wrong   []string
	illness load.Illness
	served  int
}

func (r *endurance) report(format string, args ...any) {
	r.wrong = append(r.wrong, fmt.Sprintf("%s: %s", r.illness, fmt.Sprintf(format, args...)))
}

// endure runs a world in which the seed's illness lasts, then heals it: every call must be served then.
func endure(seed uint64, trace io.Writer, opts ...app.ClientOption) *endurance {
	r := &endurance{illness: load.Illness(seed % uint64(load.NumIllnesses))}
	p := load.NewPatience(r.illness)
	p.Transactions = seed/uint64(load.NumIllnesses)%3 == 2 && !r.illness.SilencesPD()
	if lap := seed / uint64(load.NumIllnesses); lap%2 == 1 {
		p.Deadline, p.SplitAbove = steadyDeadlines[lap/4%uint64(len(steadyDeadlines))], lap%4 == 1
	}
	chooser := sim.NewSwarm(seed, illFaults)
	w, err := sim.New(sim.Config{
		Chooser: chooser, Faults: chooser.Faults(), Stores: load.IllnessStores, Splits: p.Splits(),
		RawKeys: p.RawKeys(), Trace: trace,
	})
	if err != nil {
		r.report("%v", err)
		return r
	}
	defer w.Close()
	w.Watch(&p.Recovery)
	db, _, err := embed.Tasks(w, "caller", seed, opts...)
	if err != nil {
		r.report("%v", err)
		return r
	}
	done := false
	w.Go("callers", func(*sim.Task) {
		r.calls(w, db, p)
		done = true
	})
	if w.Run(w.Now().Add(2*illTime), func() bool { return done }); !done {
		r.report("a call has not come back")
	}
	r.served = p.Served
	for _, wrong := range p.Recovery.Wrong() {
		r.report("%s", wrong)
	}
	return r
}

// calls is the only user of the client.
func (r *endurance) calls(w *sim.World, db *app.Client, p *load.PatienceLoad) {
	for set := false; !set; {
		ctx, cancel := embed.Context(w, load.CallTimeout)
		set = p.Setup(ctx, db) == nil
		cancel()
	}
	task := &load.Task{World: w, DB: db, Name: "caller"}
	for end := w.Now().Add(illTime); p.Served < servedEnough && w.Now() < end; {
		_ = p.Step(task) // what may fail is for the checker to say
	}
	w.Heal()
	ctx, cancel := embed.Context(w, load.CallTimeout)
	defer cancel()
	if err := p.Settle(ctx, db); err != nil {
		r.report("a call failed in the healed cluster: %v", err)
	}
	if err := db.Close(ctx); err != nil {
		r.report("closing the client failed: %v", err)
	}
}
