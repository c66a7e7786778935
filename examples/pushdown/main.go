// Command pushdown loads a table, and lets the stores filter and sum it page by page while its regions split. It
// compares each result with that of a scan.
//
//	go run . -pd 127.0.0.1:2379
//
// The rows stay in the cluster, under keys in TiDB's format. Do not run the command on a cluster that TiDB uses. The
// simulator cannot run the plans.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"maps"
	"slices"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/app/query"
	"github.com/tikvx/tikvx/examples/pushdown/orders"
)

const (
	table     = orders.Table(1 << 40)
	minAmount = orders.MaxAmount / 2
)

func main() {
	pd := flag.String("pd", "127.0.0.1:2379", "PD's address")
	rows := flag.Int64("rows", 20_000, "number of rows, at least 1000")
	wait := flag.Bool("wait", false, "wait until the stores split regions by size, instead of requesting splits")
	flag.Parse()
	if *rows < 1000 {
		log.Fatal("-rows is below 1000")
	}
	if err := run(*pd, *rows, *wait); err != nil {
		log.Fatal(err)
	}
}

func run(pd string, rows int64, bySize bool) (err error) {
	ctx := context.Background()
	db, err := tikvx.Open(ctx, []string{pd})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, db.Close(ctx)) }()
	other, err := tikvx.Open(ctx, []string{pd})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, other.Close(ctx)) }()

	if err := table.Load(ctx, db, rows); err != nil {
		return fmt.Errorf("load: %w", err)
	}
	regions := splitter{admin: other.Admin(), rows: rows, bySize: bySize}
	if err := regions.split(ctx); err != nil {
		return fmt.Errorf("split: %w", err)
	}
	snap, err := db.Snapshot(ctx)
	if err != nil {
		return err
	}
	scanned, err := table.Scan(ctx, snap, minAmount)
	if err != nil {
		return fmt.Errorf("scan: %w", err)
	}
	fmt.Printf("scan: %d orders of at least %d\n", len(scanned), minAmount)

	e := engine{snap: snap, splitter: regions}
	if err := e.filter(ctx, scanned); err != nil {
		return fmt.Errorf("filter: %w", err)
	}
	if err := e.sum(ctx, scanned); err != nil {
		return fmt.Errorf("sum: %w", err)
	}
	fmt.Println("pushdown: ok")
	return nil
}

// engine runs plans on one snapshot of the table.
type engine struct {
	snap     *tikvx.Snapshot
	splitter splitter
}

// filter lets the stores select the large orders, and compares them with those of a scan.
func (e engine) filter(ctx context.Context, scanned []orders.Order) error {
	plan, err := table.Filter(minAmount, false)
	if err != nil {
		return err
	}
	var found []orders.Order
	parts, err := e.execute(ctx, plan, func(result []byte) (err error) {
		found, err = orders.AppendOrders(found, result)
		return err
	}, query.InOrder(), query.Pages(128, 4096))
	if err != nil {
		return err
	}
	if !slices.Equal(found, scanned) {
		return fmt.Errorf("the stores' %d orders differ from the scan's %d", len(found), len(scanned))
	}
	fmt.Printf("filter: the same %d orders, in %d parts\n", len(found), parts)
	return nil
}

// sum lets the stores sum the large orders by customer, and compares the totals with those of a scan.
func (e engine) sum(ctx context.Context, scanned []orders.Order) error {
	plan, err := table.Sum(minAmount)
	if err != nil {
		return err
	}
	found, want := orders.Totals{}, orders.Totals{}
	// With one task at a time, the query still has regions ahead of it when they split.
	parts, err := e.execute(ctx, plan, found.AddResult, query.Pages(64, 1024), query.Tasks(1))
	if err != nil {
		return err
	}
	for _, o := range scanned {
		want.Add(o.Customer, orders.Total{Orders: 1, Amount: o.Amount})
	}
	if !maps.Equal(found, want) {
		return fmt.Errorf("the stores' totals of %d customers differ from the scan's of %d", len(found), len(want))
	}
	fmt.Printf("sum: the same totals of %d customers, in %d parts\n", len(found), parts)
	return nil
}

// execute runs a plan on the table, passes each result to use, and returns the number of results. It splits regions
// after the first result.
func (e engine) execute(
	ctx context.Context, plan query.Plan, use func(result []byte) error, opts ...query.PlanOption,
) (parts int, _ error) {
	for part, err := range query.Coprocess(ctx, e.snap, plan, []tikvx.KeyRange{table.Range()}, opts...) {
		if err == nil {
			err = use(part.Data)
		}
		if parts++; err == nil && parts == 1 {
			err = e.splitter.split(ctx)
		}
		if err != nil {
			return parts, err
		}
	}
	return parts, nil
}
