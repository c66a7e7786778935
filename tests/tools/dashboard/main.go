// Command dashboard checks the Grafana dashboard. Every query must parse, select the job of the variable "job", and use
// only metrics and labels that a running client exports. Every metric must appear on a panel, and every legend must
// have the fields that Grafana's schema requires.
package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/promql/parser"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/feed"
	"github.com/tikvx/tikvx/app/table"
	"github.com/tikvx/tikvx/app/tuple"

	metrics "github.com/tikvx/tikvx/adapters/prometheus"
)

func main() {
	panels, err := check("../../../adapters/prometheus/dashboard.json")
	if err != nil {
		fmt.Fprintln(os.Stderr, "dashboard:", err)
		os.Exit(1)
	}
	fmt.Println("dashboard: ok panels=" + fmt.Sprint(panels))
}

// board is the part of a dashboard that is checked.
type board struct {
	Templating struct{ List []variable }
	Panels     []struct {
		Title   string
		Targets []struct{ Expr string }
		Options struct {
			Legend struct {
				ShowLegend *bool
				Calcs      []string
			}
		}
	}
}

type variable struct{ Name string }

func check(path string) (panels int, err error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return 0, err
	}
	var b board
	if err := json.Unmarshal(text, &b); err != nil {
		return 0, err
	}
	known, err := scrape()
	if err != nil {
		return 0, err
	}
	var problems []error
	if !slices.Contains(b.Templating.List, variable{Name: "job"}) {
		problems = append(problems, errors.New("no variable job"))
	}
	used := map[string]bool{}
	for _, p := range b.Panels {
		for _, t := range p.Targets {
			if err := checkQuery(t.Expr, known, used); err != nil {
				problems = append(problems, fmt.Errorf("%s: %w", p.Title, err))
			}
		}
		if legend := p.Options.Legend; legend.ShowLegend == nil || legend.Calcs == nil {
			problems = append(problems, fmt.Errorf("%s: the legend needs showLegend and calcs", p.Title))
		}
		if len(p.Targets) == 0 {
			problems = append(problems, fmt.Errorf("%s: no query", p.Title))
		}
	}
	for name := range known {
		if !used[name] {
			problems = append(problems, fmt.Errorf("%s is on no panel", name))
		}
	}
	return len(b.Panels), errors.Join(problems...)
}

// checkQuery parses a query, and looks up its metrics and labels.
func checkQuery(query string, known map[string][]string, used map[string]bool) error {
	expr, err := parser.NewParser(parser.Options{}).ParseExpr(strings.ReplaceAll(query, "$__rate_interval", "5m"))
	if err != nil {
		return err
	}
	var all []string
	var problems []error
	parser.Inspect(expr, func(n parser.Node, _ []parser.Node) error {
		s, ok := n.(*parser.VectorSelector)
		if !ok {
			return nil
		}
		name := s.Name
		for _, part := range []string{"_bucket", "_count", "_sum"} {
			if whole, cut := strings.CutSuffix(name, part); cut && known[whole] != nil {
				name = whole
			}
		}
		if known[name] == nil {
			problems = append(problems, fmt.Errorf("no client has the metric %s", s.Name))
			return nil
		}
		used[name] = true
		all = append(all, known[name]...)
		if !slices.ContainsFunc(s.LabelMatchers, selectsJob) {
			problems = append(problems, fmt.Errorf(`%s lacks job="$job"`, s.Name))
		}
		for _, m := range s.LabelMatchers {
			if m.Name != "__name__" && !selectsJob(m) && !slices.Contains(known[name], m.Name) {
				problems = append(problems, fmt.Errorf("%s has no label %s", name, m.Name))
			}
		}
		return nil
	})
	parser.Inspect(expr, func(n parser.Node, _ []parser.Node) error {
		if a, ok := n.(*parser.AggregateExpr); ok {
			for _, label := range a.Grouping {
				if !slices.Contains(all, label) {
					problems = append(problems, fmt.Errorf("no metric of the query has the label %s", label))
				}
			}
		}
		return nil
	})
	return errors.Join(problems...)
}

func selectsJob(m *labels.Matcher) bool {
	return m.Name == "job" && m.Type == labels.MatchEqual && m.Value == "$job"
}

// scrape runs a workload and returns the exported metrics with their label names.
func scrape() (map[string][]string, error) {
	registry, m := prometheus.NewRegistry(), metrics.New()
	if err := registry.Register(m); err != nil {
		return nil, err
	}
	var families []*dto.MetricFamily
	err := runWorkload(m, func() (err error) {
		families, err = registry.Gather()
		return err
	})
	if err != nil {
		return nil, err
	}
	known := map[string][]string{}
	for _, f := range families {
		names := []string{"", "le"}
		if f.GetType() != dto.MetricType_HISTOGRAM {
			names = names[:1]
		}
		for _, l := range f.GetMetric()[0].GetLabel() {
			names = append(names, l.GetName())
		}
		known[f.GetName()] = names
	}
	return known, nil
}

// runWorkload exercises every metric on a simulated cluster. One client is closed with unfinished commits, and another
// waits for its locks and resolves them. It calls gather while the second client is open.
func runWorkload(m *metrics.Metrics, gather func() error) error {
	ctx := context.Background()
	first, wall, err := embed.Open(sim.Config{})
	if err != nil {
		return err
	}
	defer first.Close(ctx)
	db, err := embed.Client(wall, "dead", app.WithHooks(m), app.WithDefaultTimeout(time.Second))
	if err != nil {
		return err
	}
	defer db.Close(ctx)
	put := func(db *app.Client) error {
		return db.Update(ctx, func(_ context.Context, tx *app.Txn) error {
			return errors.Join(tx.Put([]byte("a"), []byte("1")), tx.Put([]byte("b"), []byte("2")))
		})
	}
	if err := put(db); err != nil {
		return err
	}
	wall.Do(func(w *sim.World) { err = w.Script("lose-request client=dead verb=Commit times=1000000") })
	if err != nil {
		return err
	}
	if err := put(db); app.OutcomeOf(err) != app.Unknown {
		return fmt.Errorf("the outcome of a commit that is lost: %w", err)
	}
	// The client cannot roll back the locks of the transaction that it aborts.
	wall.Do(func(w *sim.World) {
		err = errors.Join(
			w.Script("lose-reply client=dead verb=Prewrite times=1000000"),
			w.Script("busy client=dead verb=BatchRollback times=1000000"))
	})
	if err != nil {
		return err
	}
	if err := put(db); app.OutcomeOf(err) != app.Aborted {
		return fmt.Errorf("the outcome of a commit that never began: %w", err)
	}
	if err := db.Close(ctx); err != nil {
		return err
	}
	resolver, err := embed.Client(wall, "heir", app.WithHooks(m))
	if err != nil {
		return err
	}
	defer resolver.Close(ctx)
	defer m.Watch(resolver)() // only watched clients have the state of their stores and of PD
	if err := put(resolver); err != nil {
		return err
	}
	if err := sweep(ctx, resolver); err != nil {
		return err
	}
	return duringFeed(ctx, resolver, gather)
}

// sweep sweeps an empty table, because only a client that uses one reports the lag of sweeps.
func sweep(ctx context.Context, db *app.Client) error {
	ids := tuple.Of1[int64](tuple.New("id"))
	return table.New(tuple.Space(ids), ids.Key, table.Expiring(tuple.New("end"), time.UnixMilli)).Sweep(ctx, db)
}

// duringFeed calls gather in a step of a feed, because only a client that runs one reports its lag.
func duringFeed(ctx context.Context, db *app.Client, gather func() error) error {
	errGathered := errors.New("gathered")
	step := func(context.Context, *app.Txn, []app.Change) error { return cmp.Or(gather(), errGathered) }
	err := feed.Run(ctx, db, []byte("feed"), app.PrefixRange([]byte("a")), step, feed.Options{Existing: true})
	if errors.Is(err, errGathered) {
		return nil
	}
	return err
}
