package tuple_test

import (
	"fmt"

	"github.com/tikvx/tikvx/app/tuple"
)

func Example() {
	orders := tuple.Of2[string, uint64](tuple.New("shop").Sub("order"))

	key := orders.Key("ada", 7)
	fmt.Println(orders.Parse(key))
	fmt.Println(orders.With("ada").Range().Contains(key))
	fmt.Println(orders.With("ada").Range(tuple.From[uint64](10)).Contains(key))
	// Output:
	// ada 7 <nil>
	// true
	// false
}

func ExampleFormat() {
	orders := tuple.Of2[string, uint64](tuple.New("shop").Sub("order"))

	fmt.Println(tuple.Format(orders.Key("ada", 7)))
	fmt.Println(tuple.Format([]byte("no tuple\n\xff")))
	// Output:
	// ("shop", "order", "ada", 7)
	// "no tuple\n\xff"
}
