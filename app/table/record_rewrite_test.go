package table_test

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/table"
	"github.com/tikvx/tikvx/app/tuple"
)

// price reads an old form in cents too, and writes only the new one.
type price struct{ Euros float64 }

func (p *price) UnmarshalJSON(text []byte) error {
	var both struct{ Euros, Cents float64 }
	err := json.Unmarshal(text, &both)
	p.Euros = both.Euros + both.Cents/100
	return err
}

type quota struct {
	Name  string
	Limit int
}

type ticket struct {
	ID     string
	Rank   int
	Omits  int `json:",omitempty"`
	Single float32
	Pair   [2]int
	Labels map[string]any
	ByRank map[int]quota
	Quota  quota `json:",omitzero"`
	Quotas []quota
	Price  price
}

func TestUpdateKeepsTheStoredTextOfWhatIsUnchanged(t *testing.T) {
	const large = "1445078208190291969"
	rank := func(r *ticket) { r.Rank = 1 }
	cases := []struct {
		stored string
		change func(*ticket)
		want   string
	}{
		{`"Labels":{"a":N}`, rank, `"Labels":{"a":N},"Rank":1`},
		{`"Labels":{"a":N,"b":1}`, func(r *ticket) { delete(r.Labels, "b"); r.Labels["c"] = 2 }, `"Labels":{"a":N,"c":2}`},
		{`"Labels":{"a":[1,N]}`, func(r *ticket) { r.Labels["a"] = r.Labels["a"].([]any)[1:] }, `"Labels":{"a":[N]}`},
		{`"rank":null,"Omits":0,"Single":0.123456789012`, func(*ticket) {}, `"rank":null,"Omits":0,"Single":0.123456789012`},
		{`"rank":null,"Omits":2`, func(r *ticket) { r.Rank, r.Omits = 3, 0 }, `"rank":3`},
		{`"Pair":[1,2,3]`, func(r *ticket) { r.Pair[0] = 7 }, `"Pair":[7,2,3]`},
		{`"Pair":[1]`, rank, `"Pair":[1],"Rank":1`},
		{`"Pair":[]`, func(r *ticket) { r.Pair[1] = 7 }, `"Pair":[0,7]`},
		{`"ByRank":{"+1":{"Limit":2}}`, rank, `"ByRank":{"1":{"Name":"","Limit":2}},"Rank":1`},
		{`"Quota":{"Limit":null,"Unknown":1},"Unknown":1`, rank, `"Quota":{"Limit":null},"Rank":1`},
		{`"Quotas":[{"Limit":null}]`, func(r *ticket) { r.Quotas[0].Name = "a" }, `"Quotas":[{"Limit":null,"Name":"a"}]`},
		{ // no element gets the text of its neighbour
			`"Quotas":[{"Name":"a","Limit":null},{"Name":"b","Limit":0}]`,
			func(r *ticket) { r.Quotas = []quota{{Name: "c"}, r.Quotas[0]} },
			`"Quotas":[{"Name":"c","Limit":0},{"Name":"a","Limit":null}]`,
		},
		{`"Price":{"Cents":150}`, rank, `"Price":{"Cents":150},"Rank":1`},
		{`"Price":{"Cents":150}`, func(r *ticket) { r.Price.Euros++ }, `"Price":{"Euros":2.5}`},
		{`"Quota":{"Name":"a"},"quota":{"Limit":1}`, rank, `"Rank":1,"Single":0,"Pair":[0,0],"Labels":null,"ByRank":null,` +
			`"Quota":{"Name":"a","Limit":1},"Quotas":null,"Price":{"Euros":0}`},
	}
	byRank := tuple.Of1[int](users.Sub("rank"))
	byFunction := table.New(tuple.Space(userIDs), func(r ticket) []byte { return userIDs.Key(r.ID) },
		table.Sorted(tuple.Space(byRank), func(r ticket) []byte { return byRank.Key(r.Rank) }))
	object := func(members string) string {
		return `{"ID":"1",` + strings.NewReplacer(":N", ":"+large, "N]", large+"]").Replace(members) + "}"
	}
	for _, tickets := range []*table.Table[ticket]{define[ticket](table.On(byRank, "Rank")), byFunction} {
		run(t, func(w world) {
			for _, c := range cases {
				w.do(save(tickets, ticket{ID: "1"}), bypass(userIDs.Key("1"), object(c.stored)), change(tickets, "1", c.change))
				require.Equal(w, object(c.want), string(w.data()[string(userIDs.Key("1"))]))
				w.NoErr(tickets.Check(w.ctx, w.snapshot()))
			}
		})
	}
}

func TestUpdateCanSetAMemberWhoseZeroCannotBeEncoded(t *testing.T) {
	records := define[typed[refusesZero]]()
	run(t, func(w world) {
		w.do(bypass(userIDs.Key("1"), `{"ID":"1"}`))
		w.do(change(records, "1", func(r *typed[refusesZero]) { r.Field.text = new("a") }))
		require.Equal(w, "a", *read(w, records, "1").Field.text)
	})
}

func TestUpdateStoresNoMisreadValue(t *testing.T) {
	type item struct {
		Qty, Limit int
		Ref        any     `json:",omitempty"`
		Weight     float64 `json:",omitempty"`
	}
	type order struct {
		ID          string
		Items, Done []item
		Degrees     float64 `json:",omitempty"`
	}
	const twins, refused = `[{"Ref":N69},{"Ref":N70}]`, ""
	grow := func(r *order) { r.Items = append(r.Items, item{}) }
	count := func(r *order) { r.Items[0].Qty++ }
	countAndGrow := func(r *order) { count(r); grow(r) }
	pop := func(r *order) { r.Items = r.Items[1:] }
	cases := []struct {
		stored string
		change func(*order)
		want   string
	}{
		{`[{"Ref":N69}]`, countAndGrow, refused},
		{`[{"Qty":1,"limit":null}]`, countAndGrow, refused},
		{twins, pop, refused},
		{twins, func(r *order) { pop(r); grow(r) }, refused},
		{`[{"Ref":N69}]`, func(r *order) { r.Items, r.Done = nil, r.Items }, refused},
		{`[{"Ref":N69}]`, func(r *order) { r.Items = append(r.Items, r.Items[0]) }, refused},
		{`[{"Ref":N69}],"Degrees":-0`, count, refused}, // the whole record is encoded again
		{`[{"Limit":null}],"Degrees":-0`, count, refused},
		{twins, count, `[{"Ref":N69,"Qty":1},{"Ref":N70}]`},
		{twins, grow, `[{"Ref":N69},{"Ref":N70},{"Qty":0,"Limit":0}]`},
		{`[{"Ref":N69},{"Ref":N69}]`, pop, `[{"Ref":N69}]`},
		{`[{"Limit":null},{"Ref":N70}]`, pop, `[{"Ref":N70}]`},
		{`[{"Ref":N69}]`, func(r *order) { r.Items = []item{{Qty: 1}, {}} }, `[{"Qty":1,"Limit":0},{"Qty":0,"Limit":0}]`},
		{
			`[{"Ref":1.0, "Weight":0.10000000000000001}]`, countAndGrow,
			`[{"Qty":1,"Limit":0,"Ref":1,"Weight":0.1},{"Qty":0,"Limit":0}]`,
		},
	}
	orders, key := define[order](table.On(tuple.Of1[float64](users.Sub("degrees")), "Degrees")), userIDs.Key("1")
	object := func(items string) string {
		return `{"ID":"1","Items":` + strings.ReplaceAll(items, "N", "14450782081902919") + "}"
	}
	run(t, func(w world) {
		for i, c := range cases {
			w.do(save(orders, order{ID: "1"}), bypass(key, object(c.stored)))
			err := w.try(change(orders, "1", c.change))
			if c.want == refused {
				require.ErrorIs(w, err, app.ErrMisuse, "case %d", i)
				require.ErrorContains(w, err, "inexactly")
				c.want = c.stored
			} else {
				require.NoError(w, err, "case %d", i)
			}
			require.Equal(w, object(c.want), string(w.data()[string(key)]))
		}
	})
}
