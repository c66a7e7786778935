package smtest_test

import (
	"fmt"
	"maps"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/support/smtest"
)

// errorRecorder collects the errors that Contract reports.
type errorRecorder struct{ list []string }

func (c *errorRecorder) Helper() {}
func (c *errorRecorder) Errorf(format string, args ...any) {
	c.list = append(c.list, fmt.Sprintf(format, args...))
}

type inner struct {
	flag bool
	gen  uint32
}

// sampleMachine has one field of every kind that a machine may have.
type sampleMachine struct {
	state    uint8
	name     string
	ratio    float64
	at       ports.Instant
	children [2]inner
	list     []inner
	keys     [][]byte
	own      *inner
	none     *inner
	index    map[uint64]int
	labels   map[string]bool
	entry    *sm.Region  `fp:"shared"`
	borrowed ports.Reply `fp:"-"`

	skipName, shareList bool `fp:"-"`
}

func (m *sampleMachine) Step(*sm.Env, *ports.Event, *sm.Effects) {}
func (m *sampleMachine) Done() bool                              { return false }
func (m *sampleMachine) String() string                          { return "sampleMachine" }

func (m *sampleMachine) CloneInto(dst *sampleMachine) {
	*dst = *m
	if !m.shareList {
		dst.list = append([]inner(nil), m.list...)
	}
	dst.keys = nil
	for _, k := range m.keys {
		dst.keys = append(dst.keys, append([]byte(nil), k...))
	}
	if m.own != nil {
		dst.own = &inner{m.own.flag, m.own.gen}
	}
	dst.index, dst.labels = map[uint64]int{}, map[string]bool{}
	maps.Copy(dst.index, m.index)
	maps.Copy(dst.labels, m.labels)
}

func (m *sampleMachine) Fingerprint(h *sm.Hash) {
	h.Uint(uint64(m.state))
	if !m.skipName {
		h.Text(m.name)
	}
	h.Int(int(m.ratio))
	h.Instant(m.at)
	for _, k := range m.children {
		h.Bool(k.flag)
		h.Gen(k.gen)
	}
	h.Int(len(m.list))
	for _, k := range m.list {
		h.Bool(k.flag)
		h.Gen(k.gen)
	}
	h.Keys(m.keys)
	for _, p := range []*inner{m.own, m.none} {
		h.Bool(p != nil)
		if p != nil {
			h.Bool(p.flag)
			h.Gen(p.gen)
		}
	}
	for i := range uint64(4) {
		h.Int(m.index[i])
		_, ok := m.index[i]
		h.Bool(ok)
	}
	h.Int(len(m.labels))
	h.Bool(m.labels["x"])
	m.entry.Fingerprint(h)
}

func newSampleMachine() *sampleMachine {
	return &sampleMachine{
		state: 3, name: "n", ratio: 2, at: 7, children: [2]inner{{gen: 4}, {flag: true}},
		list: append(make([]inner, 0, 4), inner{gen: 9}), keys: [][]byte{[]byte("k"), nil},
		own: &inner{gen: 5}, index: map[uint64]int{0: 3, 2: 1}, labels: map[string]bool{"x": true},
		entry: &sm.Region{
			Peers: []ports.Peer{{ID: 1}}, Down: []ports.PeerID{1},
			FailEpoch: 1,
		},
		borrowed: &ports.GetReply{},
	}
}

func TestContractAccepts(t *testing.T) {
	smtest.Contract(t, newSampleMachine())
}

func TestContractFindsForgottenField(t *testing.T) {
	var c errorRecorder
	m := newSampleMachine()
	m.skipName = true
	smtest.Contract(&c, m)
	require.Equal(t, []string{"*smtest_test.sampleMachine: the fingerprint does not cover .name"}, c.list)
}

func TestContractFindsSharedMemory(t *testing.T) {
	var c errorRecorder
	m := newSampleMachine()
	m.shareList = true
	smtest.Contract(&c, m)
	require.NotEmpty(t, c.list)
	require.Contains(t, c.list[0], "shares the memory of .list")
	require.Contains(t, strings.Join(c.list, "\n"), "a change of the clone's .list[0].flag shows in the original")
}

func TestContractFindsSharedSpareCapacity(t *testing.T) {
	var c errorRecorder
	m := newSampleMachine()
	m.shareList, m.list = true, m.list[:0]
	smtest.Contract(&c, m)
	require.Equal(t, []string{"*smtest_test.sampleMachine: the clone shares the memory of .list"}, c.list)
}

// badClone is a machine whose clone loses its state.
type badClone struct{ state uint8 }

func (m *badClone) Step(*sm.Env, *ports.Event, *sm.Effects) {}
func (m *badClone) Done() bool                              { return false }
func (m *badClone) String() string                          { return "badClone" }
func (m *badClone) CloneInto(dst *badClone)                 { *dst = badClone{} }
func (m *badClone) Fingerprint(h *sm.Hash)                  { h.Uint(uint64(m.state)) }

func TestContractFindsIncompleteClone(t *testing.T) {
	var c errorRecorder
	smtest.Contract(&c, &badClone{state: 1})
	require.Equal(t, []string{
		"*smtest_test.badClone: the clone's fingerprint differs from the original's"}, c.list)
}

// opaque has a field that cannot be inspected.
type opaque struct{ reply ports.Reply }

func (m *opaque) Step(*sm.Env, *ports.Event, *sm.Effects) {}
func (m *opaque) Done() bool                              { return m.reply != nil }
func (m *opaque) String() string                          { return "opaque" }
func (m *opaque) CloneInto(dst *opaque)                   { *dst = *m }
func (m *opaque) Fingerprint(*sm.Hash)                    {}

func TestContractRequiresTagOnInterfaceField(t *testing.T) {
	var c errorRecorder
	smtest.Contract(&c, &opaque{})
	require.Equal(t, []string{"*smtest_test.opaque: .reply of kind interface: tag it"}, c.list)
}
