package pairs

// txnView returns the view of the transaction's reads without a lock.
func (c *caller) txnView() *view {
	t := c.txn
	if t.view == nil {
		if t.view = c.newView(t.start, t.start); t.pessimistic {
			t.view.from, t.view.to = t.floor, c.latest()
		}
	}
	return t.view
}

// saw checks the reads of the transaction.
func (c *caller) saw(reads []read) {
	t := c.txn
	for _, r := range reads {
		t.readKeys = append(t.readKeys, r.key)
		w, written := t.writes[r.key]
		_, locked := t.locked[r.key]
		switch {
		case written:
			if !r.is(w.value) {
				c.failf("wrong read: %q is %v, not the transaction's own write %v", r.key, r.value, w.value)
			}
			continue
		case t.pessimistic && (locked || t.maybeLocked[r.key]):
			c.sawLocked(r, locked)
		default:
			v := c.txnView()
			v.reads = append(v.reads, r)
		}
		if t.stored = append(t.stored, r); !r.unseen {
			t.seen[r.key] = r.value
		}
	}
}

// sawLocked checks the read of a key that a pessimistic transaction may have locked, or certainly has.
func (c *caller) sawLocked(r read, certain bool) {
	if !certain || !c.healthy() {
		c.newView(c.txn.start, c.latest(), r)
	} else if want := c.newest(r.key); !r.is(want) {
		c.failf("wrong read: the locked key %q is %v, not %v", r.key, r.value, want)
	}
}

func (c *caller) get(s *step) error {
	data, err := c.txn.Get(c.ctx, []byte(s.key()))
	reads, err := readOfGet(s.key(), data, err)
	c.saw(reads)
	return err
}

func (c *caller) exists(s *step) error {
	found, err := c.txn.Exists(c.ctx, []byte(s.key()))
	if err == nil {
		c.saw([]read{{key: s.key(), value: value{found: found}, unseen: true}})
	}
	return err
}

func (c *caller) batchGet(s *step) error {
	pairs, err := c.txn.BatchGet(c.ctx, byteKeys(s.keys))
	if err == nil {
		c.saw(c.readsOfBatch(s.keys, pairs))
	}
	return err
}

func (c *caller) scan(s *step) error {
	pairs, err := collect(c.txn.Scan(c.ctx, c.scanOptions(s)...))
	if err == nil {
		c.saw(c.readsOfScan(s, c.keys, pairs))
	}
	return err
}

func (c *caller) iterate(s *step) error {
	pairs, err := drain(c.txn.Iterator(c.ctx, c.scanOptions(s)...))
	if err == nil {
		c.saw(c.readsOfScan(s, c.keys, pairs))
	}
	return err
}
