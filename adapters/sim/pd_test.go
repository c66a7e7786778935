package sim

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

func (s *harness) query(q ports.Query) ports.Event {
	s.t.Helper()
	tok := s.tok()
	s.c.Ask(&q, s.w.Now().Add(3*time.Second), tok, s)
	return s.await(tok.Gen)
}

func (s *harness) timestamp() ports.Event {
	s.t.Helper()
	tok := s.tok()
	s.c.Timestamp(s.w.Now().Add(3*time.Second), tok, s)
	return s.await(tok.Gen)
}

func TestTimestampsGrow(t *testing.T) {
	s := newHarness(t, Config{Seed: 1, Faults: FaultsOf(FaultOracleGap, FaultOracleSlow)})
	var last ports.Timestamp
	for range 500 {
		ev := s.timestamp()
		require.Greater(t, ev.TS, last)
		last = ev.TS
	}
	require.NotZero(t, s.w.Counts()[FaultOracleGap])
	require.NotZero(t, s.w.Counts()[FaultOracleSlow])
	require.Greater(t, last.Physical(), int64(defaultEpoch)+int64(s.w.Now())/1e6, "gaps run ahead of the clock")

	// Concurrent timestamp requests are served in order.
	var gens []uint32
	for range 100 {
		tok := s.tok()
		s.c.Timestamp(ports.Never, tok, s)
		gens = append(gens, tok.Gen)
	}
	s.drain()
	for _, g := range gens {
		require.Greater(t, s.events[g][0].TS, last)
		last = s.events[g][0].TS
	}
}

func TestPDOutagesFailRequests(t *testing.T) {
	s := newHarness(t, Config{Chooser: Boring{}})
	s.w.SilencePD(time.Second)
	began := s.w.Now()
	ev := s.timestamp()
	require.Equal(t, ports.EventRefused, ev.Kind)
	require.Equal(t, ports.CauseTimeout, ev.Cause.Kind)
	require.Equal(t, 3*time.Second, ev.Now.Sub(began))
	require.Equal(t, ports.EventTimestamp, s.timestamp().Kind, "the silence is over by itself")

	s.w.RestartPD(ports.Forever)
	ev = s.query(ports.Query{Kind: ports.QueryStores})
	require.Equal(t, ports.EventRefused, ev.Kind)
	require.Equal(t, ports.CauseConnection, ev.Cause.Kind)
	s.w.SilencePD(time.Millisecond)
	s.w.SilencePD(ports.Forever) // the end of the first outage must not end this second outage
	s.drain()
	require.Equal(t, ports.CauseTimeout, s.timestamp().Cause.Kind)
	s.w.ResumePD()
	require.Equal(t, ports.EventPlaced, s.query(ports.Query{Kind: ports.QueryStores}).Kind)
}

func TestPDSeesChangesWithDelay(t *testing.T) {
	s := newHarness(t, rawConfig(Boring{}, 0))
	s.w.Split([]byte("m"))
	all := ports.Query{Kind: ports.QueryRegions, Limit: 9}
	require.Len(t, s.query(all).Regions, 1)
	s.drain()
	regions := s.query(all).Regions
	require.Len(t, regions, 2)

	r := regions[0]
	s.w.Transfer(r.ID, r.Peers[1].Store)
	require.Equal(t, r.Leader, s.query(all).Regions[0].Leader)
	s.drain()
	require.Equal(t, r.Peers[1].ID, s.query(all).Regions[0].Leader)
}

func TestFreshQueryBypassesStalePD(t *testing.T) {
	s := newHarness(t, rawConfig(Boring{}, FaultsOf(FaultStalePD)))
	for _, key := range []string{"c", "f", "i", "l", "o", "r"} {
		s.w.Split([]byte(key))
		s.drain()
	}
	all := ports.Query{Kind: ports.QueryRegions, Limit: 9}
	for age, want := range map[int]int{0: 7, 1: 6, 4: 3, 5: 3} {
		s.w.kernel.Chooser = choiceMap{SiteStalePD: {age}}
		require.Len(t, s.query(all).Regions, want, "age %d", age)
		s.w.kernel.Chooser = choiceMap{SiteStalePD: {age}}
		fresh := all
		fresh.Fresh = true
		require.Len(t, s.query(fresh).Regions, 7)
	}
}

func TestPDResponseMayHaveGaps(t *testing.T) {
	s := newHarness(t, rawConfig(Boring{}, FaultsOf(FaultGapPD), "f", "m"))
	s.w.kernel.Chooser = choiceMap{SiteGapPD: {1}, SiteOutage: {1}}
	ev := s.query(ports.Query{Kind: ports.QueryRegions, Limit: 9})
	require.Len(t, ev.Regions, 2)
	require.Equal(t, "f", string(ev.Regions[0].Range.End))
	require.Equal(t, "m", string(ev.Regions[1].Range.Start))
	require.Len(t, s.query(ports.Query{Kind: ports.QueryRegions, Limit: 9}).Regions, 3, "PD's own list is not changed")
	s.w.kernel.Chooser = choiceMap{SiteGapPD: {1}}
	require.Empty(t, s.query(ports.Query{Kind: ports.QueryRegion, Key: []byte("a")}).Regions)
}

func TestSlowPDCausesTimeout(t *testing.T) {
	s := newHarness(t, Config{Chooser: choiceMap{SiteOracleSlow: {1}, SiteOutage: {7}}, Faults: FaultsOf(FaultOracleSlow)})
	tok := s.tok()
	s.c.Timestamp(s.w.Now().Add(10*time.Millisecond), tok, s)
	require.Equal(t, ports.CauseTimeout, s.await(tok.Gen).Cause.Kind)
	s.drain()
	require.Len(t, s.events[tok.Gen], 1)
}
