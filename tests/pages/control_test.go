package pages

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/control"
	"github.com/tikvx/tikvx/adapters/sim/serve"
)

// controlPage is the open control page of a served cluster, with a client that reaches the cluster over the network.
type controlPage struct {
	*tab
	cluster *serve.Cluster
	db      *tikvx.Client
}

func openControl(t *testing.T) *controlPage {
	world, err := sim.New(sim.Config{Chooser: sim.Boring{}})
	require.NoError(t, err)
	cluster, err := serve.Start(world, serve.Config{})
	require.NoError(t, err)
	t.Cleanup(cluster.Close)
	port, err := control.Start(cluster, control.Config{})
	require.NoError(t, err)
	t.Cleanup(port.Close)
	db, err := tikvx.Open(t.Context(), []string{cluster.PD()})
	require.NoError(t, err)
	t.Cleanup(func() { _ = db.Close(context.Background()) }) // the cluster may be broken
	p := &controlPage{open(t, port.URL()), cluster, db}
	p.awaitText("#health", "healthy")
	return p
}

// submit types a text into the field of a form, and presses Enter.
func (p *controlPage) submit(form, text string) {
	p.t.Helper()
	p.do(chromedp.SendKeys(chromedp.CSS(form+" input"), text+"\r"))
}

// split splits at a key, and waits until the page shows the new region.
func (p *controlPage) split(key string) {
	p.t.Helper()
	p.submit("#split", key)
	p.awaitText("#regions", key)
}

// put writes a key in a transaction of its own.
func (p *controlPage) put(key, value string) {
	p.t.Helper()
	require.NoError(p.t, p.db.Update(p.ctx, func(_ context.Context, tx *tikvx.Txn) error {
		return tx.Put([]byte(key), []byte(value))
	}))
}

// lock locks keys until the test ends.
func (p *controlPage) lock(keys ...string) {
	p.t.Helper()
	tx, err := p.db.Begin(p.ctx, tikvx.Pessimistic())
	require.NoError(p.t, err)
	p.t.Cleanup(func() { _ = tx.Rollback(context.Background()) }) // a reset may have removed the locks
	for _, key := range keys {
		_, err := tx.Lock(p.ctx, [][]byte{[]byte(key)})
		require.NoError(p.t, err)
	}
}

// openDiagram follows the link to the viewer.
func (p *controlPage) openDiagram() *tab {
	return open(p.t, eval[string](p.tab, `document.querySelector("nav a").href`))
}

func (p *controlPage) storeStatus() (status sim.StoreStatus) {
	p.cluster.Do(func(w *sim.World) { status = w.StoreStatus(2) })
	return status
}

func TestControlPageShowsRegionsLocksFaultsAndEvents(t *testing.T) {
	p := openControl(t)
	require.Equal(t, []string{"PD", "Store 1", "Store 2", "Store 3"}, p.texts(".node h3"))
	p.screenshot("control-empty")

	p.split("order/")
	p.split("user/")
	p.click(`#regions tr:nth-child(3) td:nth-child(5) button`, "")
	p.awaitText("#store-2", "3 regions, 1 leader")
	p.put("user/ada", "Ada Lovelace")
	p.submit("#script", "busy verb=Prewrite")
	p.awaitText("#lines", "waiting")
	p.put("order/17", "two books")
	p.awaitText("#lines", "struck 1 request")
	p.lock("order/17", "user/ada")
	p.click("#store-3 button", "Crash")
	p.awaitText("#events", "store 3 crashes")
	p.awaitText("#lock-count", "2 locks")
	events := strings.Join(p.texts("#events summary"), "\n")
	require.Contains(t, events, `s2 Prewrite "order/17"="two books"`)
	require.Contains(t, events, `busy: client's Prewrite "order/17" to s2`)
	require.Equal(t, 1, strings.Count(events, "crash"), "a fault and its effect share a row")
	require.NotContains(t, events, "timestamp")
	require.Equal(t, []string{"3 regions · 2 keys · 0 raw keys"}, p.texts("#summary"))
	p.screenshot("control")
	p.click("#routine", "")
	p.awaitText("#events", "timestamp")

	diagram := p.openDiagram()
	require.Equal(t, []string{"client", "store 1", "store 2", "store 3"}, diagram.texts(".lane"))
	require.Contains(t, diagram.diagram(), `Prewrite "order/17"="two books"`)
	require.Zero(t, eval[int](diagram,
		`shown.filter(item => item.first.verb === "Timestamp" && !txnByStart.has(item.txn)).length`))
	diagram.screenshot("viewer-serve")
}

func TestControlPageButtonsBreakAndMendAStore(t *testing.T) {
	p := openControl(t)
	for _, step := range []struct {
		button, shown string
		status        sim.StoreStatus
	}{
		{"Crash", "crashed", sim.StoreStatus{Crashed: true}}, {"Restart", "running", sim.StoreStatus{}},
		{"Hang", "hung", sim.StoreStatus{Hung: true}}, {"Resume", "running", sim.StoreStatus{}},
		{"Isolate", "isolated", sim.StoreStatus{Isolated: true}}, {"Rejoin", "running", sim.StoreStatus{}},
	} {
		p.click("#store-2 button", step.button)
		p.awaitText("#store-2 .badge", step.shown)
		require.Equal(t, step.status, p.storeStatus(), step.button)
	}
	p.cluster.Do(func(w *sim.World) { w.Crash(2) }) // the page also shows faults that it has not caused
	p.awaitText("#health", "degraded")
	p.click("#pd button", "Freeze")
	p.awaitText("#health", "PD is frozen")
	p.click("#heal", "")
	p.awaitText("#health", "healthy")
	require.Zero(t, p.storeStatus())
}

func TestControlPageMergesSwitchesFaultsAndResets(t *testing.T) {
	p := openControl(t)
	p.put("a", "1")
	p.split("m")
	p.click("#regions button", "Merge")
	p.awaitText("#summary", "1 region · 1 key")
	p.click("#faults button", "slow")
	p.awaitText("#faults [aria-pressed=true]", "slow")
	p.cluster.Do(func(w *sim.World) { require.Equal(t, sim.FaultsOf(sim.FaultSlow), w.Faults()) })

	p.submit("#script", "lose verb=Commit")
	p.awaitText("#error", "the actions are lose-request")
	p.screenshot("control-error")

	p.awaitText("#events", "Prewrite")
	eval[bool](p.tab, `Boolean(window.confirm = () => true)`)
	p.click("#reset", "")
	p.awaitText("#summary", "0 keys")
	p.awaitText("#events", "Requests and faults appear here")
	require.Empty(t, p.texts("#faults [aria-pressed=true]"))
}

func TestControlPageShowsMarkupAsText(t *testing.T) {
	const markup = `<script>broken=1</script><img/src=x/onerror=broken=1>`
	p := openControl(t)
	p.split(markup)
	p.put(markup, markup)
	p.lock(markup)
	p.submit("#script", "busy client="+markup)
	p.awaitText("#lines", markup)
	p.submit("#script", markup)
	for _, part := range []string{"#error", "#locks", "#events summary", "#events pre"} {
		p.awaitText(part, markup)
	}
	const intact = `!window.broken && document.scripts.length === %d && document.images.length === 0`
	require.True(t, eval[bool](p.tab, fmt.Sprintf(intact, 1)))
	diagram := p.openDiagram()
	diagram.click("#diagram text", "Prewrite")
	require.Contains(t, diagram.texts("#panel")[0], markup)
	require.True(t, eval[bool](diagram, fmt.Sprintf(intact, 2)))
}
