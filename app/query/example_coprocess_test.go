package query_test

import (
	"context"
	"fmt"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/query"
)

// openTable opens a client on a simulated cluster with two regions and five rows.
func openTable(ctx context.Context) *app.Client {
	db, _, err := embed.Open(sim.Config{Splits: [][]byte{[]byte("t/d")}})
	if err != nil {
		panic(err)
	}
	err = db.Update(ctx, func(_ context.Context, tx *app.Txn) error {
		for _, row := range []string{"t/a", "t/b", "t/c", "t/d", "t/e"} {
			if err := tx.Put([]byte(row), []byte("v")); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		panic(err)
	}
	return db
}

// readTable runs an encoded tipb.DAGRequest on a table, and passes each tipb.SelectResponse to use, in key order.
func readTable(ctx context.Context, s *app.Snapshot, dag, prefix []byte, use func(response []byte) error) error {
	plan := query.Plan{Kind: query.PlanDAG, Data: dag}
	ranges := []app.KeyRange{app.PrefixRange(prefix)}
	for part, err := range query.Coprocess(ctx, s, plan, ranges, query.InOrder(), query.Pages(128, 50_000)) {
		if err != nil {
			return err
		}
		if err := use(part.Data); err != nil {
			return err
		}
	}
	return nil
}

// Each region returns its part of the result. A simulated store runs only a toy plan, which returns the pairs of its
// ranges.
func ExampleCoprocess() {
	ctx := context.Background()
	db := openTable(ctx)
	defer db.Close(ctx)

	err := db.View(ctx, func(ctx context.Context, s *app.Snapshot) error {
		return readTable(ctx, s, []byte(sim.PlanAscending), []byte("t/"), func(response []byte) error {
			pairs, err := sim.PlanPairs(response)
			if len(pairs) > 0 {
				fmt.Printf("%d rows from %s\n", len(pairs), pairs[0].Key)
			}
			return err
		})
	})
	fmt.Println(err)
	// Output:
	// 3 rows from t/a
	// 2 rows from t/d
	// <nil>
}

// The options suit different kinds of queries. They do not change the rows of the result.
func ExamplePlanOption() {
	ctx := context.Background()
	db := openTable(ctx)
	defer db.Close(ctx)

	s, err := db.Snapshot(ctx)
	if err != nil {
		panic(err)
	}
	count := func(name, toyPlan string, opts ...query.PlanOption) {
		rows := 0
		plan := query.Plan{Kind: query.PlanDAG, Data: []byte(toyPlan)}
		for part, err := range query.Coprocess(ctx, s, plan, []app.KeyRange{app.PrefixRange([]byte("t/"))}, opts...) {
			if err != nil {
				panic(err)
			}
			pairs, err := sim.PlanPairs(part.Data)
			if err != nil {
				panic(err)
			}
			rows += len(pairs)
		}
		fmt.Println(name, rows)
	}
	count("large table:", sim.PlanAscending, query.ByBucket(), query.Tasks(64), query.PageBytes(4<<20))
	count("latest rows:", sim.PlanDescending, query.Descending(), query.Tasks(1), query.Pages(2, 1024))
	count("index lookup:", sim.PlanAscending, query.ByStore(8))
	count("export:", sim.PlanAscending, query.Streamed(), query.Unread(8<<20))
	count("dashboard:", sim.PlanAscending, query.CacheResults(query.NewResultCache(256<<20)))
	// Output:
	// large table: 5
	// latest rows: 5
	// index lookup: 5
	// export: 5
	// dashboard: 5
}
