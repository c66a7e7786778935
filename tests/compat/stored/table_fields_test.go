package stored

// The file "table/visits.jsonl" is a dump from the version that introduced exact times and the forms of fields. It has
// the two records of storedVisits.

import (
	"net/netip"
	"os"
	"testing"
	"time"
	"uuid"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app/dump"
	"github.com/tikvx/tikvx/app/table"
	"github.com/tikvx/tikvx/app/tuple"
)

type (
	visitorID uuid.UUID
	visit     struct {
		At      time.Time
		Visitor visitorID
		Home    struct{ City string } `json:"home,omitzero"`
		Address netip.Addr            `json:",omitzero"`
		Hash    [2]byte
		Serial  int64 `json:",string"`
	}
)

var (
	visitSpace = tuple.New("visit")
	visitIDs   = tuple.Of1[time.Time](visitSpace.Sub("id"))
	visitsBy   = tuple.Of6[visitorID, string, string, []byte, int64, int64](visitSpace.Sub("all"))
	visits     = table.Define[visit](visitSpace, table.ID(visitIDs, "At"),
		table.UniqueOn(visitsBy, "Visitor", "Home.City", "Address", "Hash", "Serial", "At"))
	storedVisits = []visit{{}, {
		At: time.Date(2031, 5, 6, 7, 8, 9, 250_001, time.UTC), Visitor: visitorID{15: 1}, Home: struct{ City string }{"Köln"},
		Address: netip.IPv6Loopback(), Hash: [2]byte{0, 255}, Serial: -7,
	}}
)

func TestStoredTableHasKeysOfOrdinaryFields(t *testing.T) {
	f, err := os.Open(file("table/visits.jsonl"))
	ok(t, err)
	defer f.Close()
	withSource(t, sim.Config{}, func(s source) {
		ctx := s.Context()
		_, err := dump.Load(ctx, s.db, f, dump.LoadOptions{})
		s.NoErr(err)
		stored, err := s.now().Get(ctx, visitSpace.Key())
		s.NoErr(err)
		s.NoErr(visits.Check(ctx, s.now()))
		for _, v := range storedVisits {
			address, _ := v.Address.MarshalText()
			indexed := visitsBy.Key(v.Visitor, v.Home.City, string(address), v.Hash[:], v.Serial, v.At.UnixMilli())
			for _, key := range [][]byte{visitIDs.Key(v.At), indexed} {
				found, err := visits.Get(ctx, s.now(), key)
				s.NoErr(err)
				equal(t, tuple.Format(key), found, v)
			}
			s.NoErr(putRecord(s.World, s.db, visits, v))
		}
		s.NoErr(visits.Build(ctx, s.db, table.BuildOptions{}))
		now, err := s.now().Get(ctx, visitSpace.Key())
		s.NoErr(err)
		equal(t, "the description", string(now), string(stored))
	})
}
