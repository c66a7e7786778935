package lease

import (
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/internal/clientaccess"
	"github.com/tikvx/tikvx/app/internal/search"
	"github.com/tikvx/tikvx/ports"
)

// searchOf returns the hooks of a search of all orders. It accepts the nil client of a zero Lease.
func searchOf(db *app.Client) search.Hooks {
	if db == nil {
		return search.None()
	}
	return clientaccess.Of(db).Search()
}

// startOf returns the start timestamp of tx. A search does not count that as the application's use of a timestamp.
func (l *Lease) startOf(tx *app.Txn) ports.Timestamp {
	defer searchOf(l.db).HideTimestamps(0)()
	return tx.StartTS()
}

// announce tells a search of a record that is about to be written, and returns its stored form.
func announce(db *app.Client, record *Holder) []byte {
	data := record.encode()
	searchOf(db).OnLeaseRecord(data, record.Token, record.Expires)
	return data
}
