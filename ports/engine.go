package ports

import "strings"

// Engine is the kind of server that a store runs.
type Engine uint8

// The engines of stores.
const (
	// EngineTiKV stores rows, and serves all commands of this package.
	EngineTiKV Engine = iota
	// EngineTiFlash stores columns in learner peers, and runs plans on them. It serves no key-value requests.
	EngineTiFlash
	// EngineTiFlashWrite is a write node of disaggregated TiFlash. It has the learner peers.
	EngineTiFlashWrite
	// EngineTiFlashCompute is a compute node of disaggregated TiFlash. It has no peers.
	EngineTiFlashCompute
)

// Engine returns the kind of server that the store runs, according to its labels "engine" and "engine_role".
func (s *Store) Engine() Engine {
	var engine, role string
	for _, l := range s.Labels {
		switch l.Key {
		case "engine":
			engine = l.Value
		case "engine_role":
			role = l.Value
		}
	}
	switch {
	case !strings.HasPrefix(engine, "tiflash"):
		return EngineTiKV
	case engine == "tiflash_compute":
		return EngineTiFlashCompute
	case role == "write":
		return EngineTiFlashWrite
	}
	return EngineTiFlash
}
