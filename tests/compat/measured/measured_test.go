// Package measured watches a client as docs/observability.md says. Dashboards and alerts rest on the names of metrics,
// labels and spans. Written against 16f36704.
package measured

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	sdk "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/debug"
	tikvxotel "github.com/tikvx/tikvx/adapters/otel"
	tikvxmetrics "github.com/tikvx/tikvx/adapters/prometheus"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/adapters/sim/serve"
)

const key, value = "secret-key", "secret-value"

func open(t *testing.T, opts ...tikvx.ClientOption) *tikvx.Client {
	t.Helper()
	world, err := sim.New(sim.Config{})
	ok(t, err)
	cluster, err := serve.Start(world, serve.Config{})
	ok(t, err)
	t.Cleanup(cluster.Close)
	db, err := tikvx.Open(t.Context(), []string{cluster.PD()}, opts...)
	ok(t, err)
	t.Cleanup(func() { ok(t, db.Close(context.Background())) })
	return db
}

func ok(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// visit reads a key that is absent, and writes it.
func visit(ctx context.Context, tx *tikvx.Txn) error {
	if _, err := tx.Get(ctx, []byte(key)); !errors.Is(err, tikvx.ErrNotFound) {
		return errors.Join(err, errors.New("the key is there"))
	}
	return tx.Put([]byte(key), []byte(value))
}

type label struct{}

// journal is a hook for calls, commits and requests.
type journal struct {
	mu      sync.Mutex
	calls   []tikvx.CallEnd
	commits []tikvx.CommitEnd
	callers []any
}

func (*journal) OnCallStart(ctx context.Context, c tikvx.CallStart) context.Context {
	return context.WithValue(ctx, label{}, c.Op)
}

func (j *journal) OnCallEnd(_ context.Context, c tikvx.CallEnd) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.calls = append(j.calls, c)
}

func (j *journal) OnCommitEnd(_ context.Context, c tikvx.CommitEnd) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.commits = append(j.commits, c)
}

func (*journal) OnRequestStart(context.Context, tikvx.RequestStart) context.Context { return nil }

func (j *journal) OnRequestEnd(ctx context.Context, _ tikvx.RequestEnd) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.callers = append(j.callers, ctx.Value(label{}))
}

// half has one of the two methods of a hook.
type half struct{}

func (half) OnCallEnd(context.Context, tikvx.CallEnd) {}

func TestHooksAndCost(t *testing.T) {
	j := new(journal)
	var cost tikvx.Cost
	var commit tikvx.Commit
	ok(t, open(t, tikvx.WithHooks(j)).Update(t.Context(), visit, tikvx.ReportCost(&cost), tikvx.ReportCommit(&commit)))
	if cost.Requests == 0 || cost.Sent <= 0 || cost.Received <= 0 || cost.Elapsed <= 0 ||
		cost.OtherZone != 0 || cost.RequestUnits != 0 {
		t.Errorf("%+v", cost)
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	get := slices.IndexFunc(j.calls, func(c tikvx.CallEnd) bool {
		return c.Op == "get" && errors.Is(c.Err, tikvx.ErrNotFound)
	})
	update := slices.IndexFunc(j.calls, func(c tikvx.CallEnd) bool { return c.Op == "update" && c.Err == nil })
	if get < 0 || update < get || j.calls[update].Cost.Sent <= j.calls[get].Cost.Sent {
		t.Errorf("%+v", j.calls)
	}
	if len(j.commits) != 1 {
		t.Fatalf("%+v", j.commits)
	}
	c := j.commits[0]
	if c.Outcome != tikvx.Committed || c.Commit != commit || c.Keys != 1 || c.Bytes != len(key+value) || c.Err != nil {
		t.Errorf("%+v", c)
	}
	if !slices.Contains(j.callers, any("get")) {
		t.Errorf("requests have the contexts of %v", j.callers)
	}
	for _, hook := range []tikvx.Hook{half{}, "no hook"} {
		if _, _, err := embed.Open(sim.Config{}, tikvx.WithHooks(hook)); !errors.Is(err, tikvx.ErrMisuse) {
			t.Errorf("%T: %v", hook, err)
		}
	}
}

func TestPrometheus(t *testing.T) {
	metrics, registry := tikvxmetrics.New(), prometheus.NewPedanticRegistry()
	registry.MustRegister(metrics)
	db := open(t, tikvx.WithHooks(metrics))
	defer metrics.Watch(db)()
	ok(t, db.Update(t.Context(), visit, tikvx.TwoPhaseOnly()))
	families, err := registry.Gather()
	ok(t, err)
	// sum adds up the series of a metric that have some labels, as a query does; -1 if there is none.
	sum := func(kind, name string, labels ...string) float64 {
		total, found := 0.0, false
		for _, f := range families {
			for _, m := range f.GetMetric() {
				var has []string
				for _, l := range m.GetLabel() {
					has = append(has, l.GetName()+"="+l.GetValue())
				}
				if strings.Contains(strings.Join(has, " "), "secret") {
					t.Errorf("%s has the labels %v", f.GetName(), has)
				}
				lacks := slices.ContainsFunc(labels, func(l string) bool { return !slices.Contains(has, l) })
				if f.GetName() == name && f.GetType().String() == kind && !lacks {
					found = true
					total += m.GetCounter().GetValue() + m.GetGauge().GetValue() + float64(m.GetHistogram().GetSampleCount())
				}
			}
		}
		if !found {
			t.Errorf("no %s %s%v", kind, name, labels)
			return -1
		}
		return total
	}
	got := []float64{
		sum("HISTOGRAM", "tikvx_call_duration_seconds", "call=update", "result=ok"),
		sum("HISTOGRAM", "tikvx_call_duration_seconds", "call=get"),
		sum("COUNTER", "tikvx_commits_total", "outcome=committed", "mode=two-phase"),
		sum("COUNTER", "tikvx_committed_keys_total"),
		sum("COUNTER", "tikvx_committed_bytes_total"),
		sum("GAUGE", "tikvx_cached_regions"),
	}
	if want := []float64{1, 1, 1, 1, float64(len(key + value)), 1}; !slices.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
	sum("HISTOGRAM", "tikvx_request_duration_seconds", "command=Get")
	sum("HISTOGRAM", "tikvx_request_duration_seconds", "command=Prewrite")
	sum("COUNTER", "tikvx_request_bytes_total", "direction=sent")
	sum("COUNTER", "tikvx_request_bytes_total", "direction=received")
	for _, part := range []string{"network", "queued", "locked", "served"} {
		sum("COUNTER", "tikvx_request_seconds_total", "part="+part)
	}
	sum("COUNTER", "tikvx_lock_wait_seconds_total")
	for _, name := range []string{"tikvx_operations", "tikvx_cached_transactions", "tikvx_lock_cleanups"} {
		sum("GAUGE", name)
	}
}

func TestOpenTelemetry(t *testing.T) {
	recorder := tracetest.NewSpanRecorder()
	provider := sdk.NewTracerProvider(sdk.WithSpanProcessor(recorder))
	db := open(t, tikvx.WithHooks(tikvxotel.New(provider)))
	ctx, page := provider.Tracer("shop").Start(t.Context(), "page")
	ok(t, db.Update(ctx, visit))
	page.End()
	spans := map[string]sdk.ReadOnlySpan{}
	for _, s := range recorder.Ended() {
		spans[s.Name()] = s
		for _, a := range s.Attributes() {
			if strings.Contains(a.Value.Emit(), "secret") {
				t.Errorf("%s has %v", s.Name(), a)
			}
		}
	}
	parents := map[string]string{"tikvx update": "page", "tikvx get": "tikvx update", "tikv Get": "tikvx get"}
	for inner, outer := range parents {
		if spans[inner] == nil || spans[outer] == nil ||
			spans[inner].Parent().SpanID() != spans[outer].SpanContext().SpanID() {
			t.Fatalf("no span %q in %q", inner, outer)
		}
	}
	for _, a := range []attribute.KeyValue{
		attribute.String("db.system.name", "tikv"), attribute.String("db.operation.name", "get"),
	} {
		if !slices.Contains(spans["tikvx get"].Attributes(), a) {
			t.Errorf("no %v in %v", a, spans["tikvx get"].Attributes())
		}
	}
	if spans["tikv Prewrite"] == nil || spans["tikvx get"].Status().Code == codes.Error {
		t.Error("a commit has no request, or an absent key counts as a failure")
	}
}

func TestDebugPage(t *testing.T) {
	page := debug.New()
	db := open(t, tikvx.WithHooks(page))
	ok(t, db.Update(t.Context(), visit))
	health := db.Health()
	if health.Timestamp == 0 || len(health.Stores) == 0 || len(db.CachedRegions(10)) != 1 {
		t.Fatalf("%+v, %+v", health, db.CachedRegions(10))
	}
	for _, handler := range []http.Handler{page.Handler(db), debug.Handler(db)} {
		mux, answer := http.NewServeMux(), httptest.NewRecorder()
		mux.Handle("/debug/tikvx", handler)
		mux.ServeHTTP(answer, httptest.NewRequest(http.MethodGet, "/debug/tikvx", nil))
		text := answer.Body.String()
		if answer.Code != http.StatusOK || !strings.HasPrefix(answer.Header().Get("Content-Type"), "text/html") ||
			!strings.Contains(text, health.Stores[0].Address) || strings.Contains(text, "secret") {
			t.Errorf("%d %v\n%s", answer.Code, answer.Header(), text)
		}
	}
}
