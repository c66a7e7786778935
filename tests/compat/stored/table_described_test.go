package stored

// The file "table/club.jsonl" is a dump from the version that introduced Define. Its member 1 is revoked, and has
// the roles "a" and "b". Its member 2 has only an ID.

import (
	"errors"
	"os"
	"testing"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app/dump"
	"github.com/tikvx/tikvx/app/table"
	"github.com/tikvx/tikvx/app/tuple"
)

type earlierMember struct {
	ID      uint16 `json:"id"`
	Email   string
	Roles   []string
	Expires time.Time
}

type clubMember struct {
	earlierMember
	Revoked bool
	Visits  int8
	Guests  []struct{ Host *clubMember }
}

var (
	clubSpace  = tuple.New("club")
	clubIDs    = tuple.Of1[uint16](clubSpace.Sub("id"))
	clubEmails = tuple.Of1[string](clubSpace.Sub("email"))
	clubRoles  = tuple.Of1[string](clubSpace.Sub("role"))
)

func defineMembers[R any](roleField string) *table.Table[R] {
	return table.Define[R](clubSpace, table.ID(clubIDs, "ID"), table.UniqueOn(clubEmails, "Email").OmitZero(),
		table.On(clubRoles, roleField), table.ExpiresAt(clubSpace.Sub("expiry"), "Expires"), table.Erasable("Visits"))
}

func TestStoredTableIsDescribed(t *testing.T) {
	f, err := os.Open(file("table/club.jsonl"))
	ok(t, err)
	defer f.Close()
	members := defineMembers[clubMember]("Roles")
	withSource(t, sim.Config{}, func(s source) {
		ctx := s.Context()
		_, err := dump.Load(ctx, s.db, f, dump.LoadOptions{})
		s.NoErr(err)
		stored, err := s.now().Get(ctx, clubSpace.Key())
		s.NoErr(err)
		s.NoErr(members.Check(ctx, s.now()))
		found, err := members.Get(ctx, s.now(), clubEmails.Key("ada@example.com"))
		s.NoErr(err)
		equal(t, "revoked", found.Revoked, true)

		err = putRecord(s.World, s.db, defineMembers[earlierMember]("Roles"), found.earlierMember)
		equal(t, "an erased member", errors.Is(err, table.ErrOutdated), true)
		err = putRecord(s.World, s.db, defineMembers[clubMember]("Email"), found)
		equal(t, "another definition", errors.Is(err, table.ErrOutdated), true)

		s.NoErr(putRecord(s.World, s.db, members, found))
		s.NoErr(members.Build(ctx, s.db, table.BuildOptions{}))
		now, err := s.now().Get(ctx, clubSpace.Key())
		s.NoErr(err)
		equal(t, "the description", string(now), string(stored))
	})
}
