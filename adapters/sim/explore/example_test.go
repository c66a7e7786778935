package explore_test

import (
	"fmt"

	"github.com/tikvx/tikvx/adapters/sim/explore"
)

// A transfer between two regions and an audit of both keys, with a crash of either client at any step.
func Example() {
	keys := []string{"a", "b"}
	config := explore.Config{
		Name: "transfer and audit", Bounds: []string{"b"}, Peers: 1, Limit: 1_000_000,
		Clients: []explore.Program{
			{Name: "transfer", Ops: []explore.Op{{Kind: explore.Write, Keys: keys}}},
			{Name: "audit", Ops: []explore.Op{{Kind: explore.BatchGet, Keys: keys}}},
		},
		Budget: explore.Budget{explore.Crash: 1},
	}
	result := explore.New(config).Run()
	if result.Violation != "" {
		fmt.Print(explore.New(config).Shortest(config.Limit))
	}
	fmt.Println("exhausted:", result.Exhausted)
	// Output: exhausted: true
}
