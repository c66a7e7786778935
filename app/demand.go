package app

import "sync"

const (
	// crowd is the number of calls that may ask a store for the same key without a turn. If all calls took turns for all
	// their keys, transactions that lock random pairs of keys would commit half as often.
	crowd = 32
	// maxDemanded is the greatest number of keys of a call that is counted.
	maxDemanded = 64
)

// demand counts, for each key, the first calls of transactions that are locking it together with other keys.
type demand struct {
	mu    sync.Mutex
	calls map[string]int
}

// add counts a call. It returns the key that the most calls want, if they are more than crowd, and otherwise nil.
func (d *demand) add(keys [][]byte) (hottest []byte) {
	if len(keys) > maxDemanded {
		return nil
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.calls == nil {
		d.calls = map[string]int{}
	}
	most := crowd
	for _, k := range keys {
		n := d.calls[string(k)] + 1
		if d.calls[string(k)] = n; n > most {
			hottest, most = k, n
		}
	}
	return hottest
}

// remove undoes add.
func (d *demand) remove(keys [][]byte) {
	if len(keys) > maxDemanded {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, k := range keys {
		if n := d.calls[string(k)] - 1; n > 0 {
			d.calls[string(k)] = n
		} else {
			delete(d.calls, string(k))
		}
	}
}
