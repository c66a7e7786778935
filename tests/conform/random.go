package conform

import (
	"fmt"
	"math/rand/v2"
	"strings"
)

// Generator generates random command sequences of one kind.
type Generator struct {
	Name string
	// Raw is true if the commands are RawKV commands.
	Raw      bool
	generate func(d randomizer) []string
}

// Generators returns the generators for transactions, lock waits and RawKV.
func Generators() []Generator {
	return []Generator{
		{Name: "transactions", generate: randomizer.transactions}, {Name: "waits", generate: randomizer.waits},
		{Name: "raw", Raw: true, generate: randomizer.raw},
	}
}

// sequence returns the commands for a seed in script syntax, without responses.
func (g Generator) sequence(seed uint64) []string {
	return g.generate(randomizer{rand.New(rand.NewPCG(seed, 0))})
}

// randomizer generates random parts of commands. It uses few keys and timestamps, so that commands conflict often.
type randomizer struct{ *rand.Rand }

const randomKeys = "abcd"

func (d randomizer) chance(percent int) bool { return d.IntN(100) < percent }

func (d randomizer) oneOf(list ...string) string { return list[d.IntN(len(list))] }

// maybe returns the formatted option with the given probability, and otherwise "".
func (d randomizer) maybe(percent int, option string, args ...any) string {
	if !d.chance(percent) {
		return ""
	}
	return " " + fmt.Sprintf(option, args...)
}

func (d randomizer) key() string { return string(randomKeys[d.IntN(len(randomKeys))]) }

// keySubset returns one or more distinct keys. A duplicate key in a write would crash a real store.
func (d randomizer) keySubset() []string {
	list := strings.Split(randomKeys, "")
	d.Shuffle(len(list), func(i, j int) { list[i], list[j] = list[j], list[i] })
	return list[:1+d.IntN(len(list))]
}

func argument(keys []string) string { return "(" + strings.Join(keys, ",") + ")" }

// keys returns random distinct keys as a list argument.
func (d randomizer) keys() string { return argument(d.keySubset()) }

// bounds returns range arguments. Either bound may be missing.
func (d randomizer) bounds() string {
	return d.maybe(30, "from=%s", d.key()) + d.maybe(30, "to=%s", d.key())
}

func (d randomizer) limit() string { return d.maybe(30, "limit=%d", d.IntN(4)) }

// inspection returns commands that dump the final MVCC state of all keys.
func inspection() []string {
	var list []string
	for _, k := range randomKeys {
		list = append(list, "mvcc-by-key k="+string(k))
	}
	return list
}
