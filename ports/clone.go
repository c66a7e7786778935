package ports

import (
	"slices"
	"strings"
)

// Clone returns a copy of the lock that shares no memory with it.
func (l *Lock) Clone() Lock {
	c := *l
	c.Key, c.Primary, c.Secondaries = slices.Clone(l.Key), slices.Clone(l.Primary), slices.Clone(l.Secondaries)
	for i, k := range c.Secondaries {
		c.Secondaries[i] = slices.Clone(k)
	}
	c.Shared = slices.Clone(l.Shared)
	for i := range c.Shared {
		c.Shared[i] = c.Shared[i].Clone()
	}
	return c
}

// Clone returns a copy of the error that shares no memory with it.
func (e *KeyError) Clone() *KeyError {
	c := *e
	c.Text = strings.Clone(e.Text)
	c.Lock = e.Lock.Clone()
	c.Key, c.Primary = slices.Clone(e.Key), slices.Clone(e.Primary)
	c.WaitChain = slices.Clone(e.WaitChain)
	for i := range c.WaitChain {
		w := &c.WaitChain[i]
		w.Key, w.ResourceGroupTag = slices.Clone(w.Key), slices.Clone(w.ResourceGroupTag)
	}
	return &c
}

// Clone returns a copy of the MVCC information that shares no memory with it.
func (i *MvccInfo) Clone() MvccInfo {
	c := MvccInfo{Writes: slices.Clone(i.Writes), Values: slices.Clone(i.Values)}
	if i.Lock != nil {
		l := *i.Lock
		l.Primary, l.ShortValue, l.Rollbacks = slices.Clone(l.Primary), slices.Clone(l.ShortValue), slices.Clone(l.Rollbacks)
		l.Secondaries = slices.Clone(l.Secondaries)
		for k := range l.Secondaries {
			l.Secondaries[k] = slices.Clone(l.Secondaries[k])
		}
		c.Lock = &l
	}
	for k := range c.Writes {
		c.Writes[k].ShortValue = slices.Clone(c.Writes[k].ShortValue)
	}
	for k := range c.Values {
		c.Values[k].Value = slices.Clone(c.Values[k].Value)
	}
	return c
}
