package guide

import (
	"context"
	"strings"
	"time"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/app/tuple"
)

// orders has keys such as orders.Key("ada", 7), which sort by customer, and then by number.
var orders = tuple.Of2[string, uint64](tuple.New("shop").Sub("order"))

// events has keys such as events.Key(time.Now(), id), which sort by time. The ID keeps equal times apart.
var events = tuple.Of2[time.Time, string](tuple.New("event"))

// eventsBetween returns the range of the events at or after start, and before end.
func eventsBetween(start, end time.Time) tikvx.KeyRange {
	return events.Range(tuple.From(start), tuple.Before(end))
}

// latestOrders returns a customer's last n orders, newest first.
func latestOrders(ctx context.Context, r tikvx.Reader, customer string, n int) (latest []string, err error) {
	for kv, err := range r.Scan(ctx, tikvx.Within(orders.With(customer).Range()), tikvx.Reverse(), tikvx.Limit(n)) {
		if err != nil {
			return nil, err
		}
		latest = append(latest, string(kv.Value))
	}
	return latest, nil
}

// page returns up to n pairs after the cursor, and the cursor of the next page. The cursor is nil before the first
// page and after the last. n must be positive.
func page(ctx context.Context, r tikvx.Reader, keys tikvx.KeyRange, cursor []byte, n int) ([]tikvx.KV, []byte, error) {
	var pairs []tikvx.KV
	for kv, err := range r.Scan(ctx, tikvx.Within(keys), tikvx.After(cursor), tikvx.Limit(n+1)) {
		if err != nil {
			return nil, nil, err
		}
		if len(pairs) == n { // the extra pair shows that another page follows
			return pairs, pairs[n-1].Key, nil
		}
		pairs = append(pairs, kv)
	}
	return pairs, nil, nil
}

// listFolder returns the names in a folder, such as "a/b/". The name of a subfolder ends with a slash.
func listFolder(ctx context.Context, r tikvx.Reader, folder string) (names []string, _ error) {
	it := r.Iterator(ctx, tikvx.Prefix([]byte(folder)), tikvx.KeysOnly())
	defer it.Close()
	for found := it.Next(); found; {
		name, _, isFolder := strings.Cut(string(it.Key()[len(folder):]), "/")
		if isFolder {
			names = append(names, name+"/")
			found = it.Seek(tikvx.PrefixRange([]byte(folder + name + "/")).End)
		} else {
			names = append(names, name)
			found = it.Next()
		}
	}
	return names, it.Err()
}
