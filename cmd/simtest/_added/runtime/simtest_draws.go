package runtime

import _ "unsafe" // for go:linkname

// Each kind of choice has its own stream of numbers, so that a further draw of one kind does not shift the others.
const (
	simTurns = iota
	simSelects
	simTimers
	simMath
	simCrypto
	simSyncMaps
	simStreams
)

// simGamma and simMix are the increment and the output function of SplitMix64.
const simGamma = 0x9e3779b97f4a7c15

func simMix(x uint64) uint64 {
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}

func (r *SimRun) draw(stream uint64) uint64 {
	r.draws[stream]++
	return r.number(stream, r.draws[stream])
}

// number returns the nth number of a stream.
func (r *SimRun) number(stream, n uint64) uint64 { return simMix(simMix(r.seed^stream) + n*simGamma) }

// SimUnseeded sets whether the caller's choices are random, as outside a run. It returns the previous setting.
func SimUnseeded(on bool) bool {
	was := getg().sim.unseeded
	getg().sim.unseeded = on
	return was
}

// simSource returns the run from whose seed the caller draws, or nil.
func simSource() *SimRun {
	if getg().sim.unseeded {
		return nil
	}
	return SimCurrent()
}

func simDraw(stream uint64) uint64 {
	if r := simSource(); r != nil {
		return r.draw(stream)
	}
	return rand()
}

func simSelect(n uint32) uint32 { return uint32(simDraw(simSelects) % uint64(n)) }

//go:linkname simMathRand
func simMathRand() uint64 { return simDraw(simMath) }

//go:linkname simSyncMapOrder internal/sync.simOrder
func simSyncMapOrder() uint64 { return simDraw(simSyncMaps) }

// simRead fills b from the seed, and reports whether the caller has one.
//
//go:linkname simRead crypto/internal/sysrand.simRead
func simRead(b []byte) bool {
	r := simSource()
	if r == nil {
		return false
	}
	for i := range b {
		b[i] = byte(r.draw(simCrypto))
	}
	return true
}

// simRanges counts the draws of a stream of simMapOffset.
type simRanges struct {
	stream, draws uint64
	next          *simRanges
}

// simMapOffset draws where a range over a map begins. Each type and size of map has its own stream, because libraries
// range over maps while they fill their caches, which happens only in the first run of a process.
//
//go:linkname simMapOffset internal/runtime/maps.simOffset
func simMapOffset(t *_type, size uint64) uint64 {
	r := simSource()
	if r == nil {
		return rand()
	}
	stream := simMix(size)
	for _, c := range toRType(t).string() {
		stream = simMix(stream + uint64(c))
	}
	link := &r.ranges[stream%uint64(len(r.ranges))]
	for *link != nil && (*link).stream != stream {
		link = &(*link).next
	}
	if *link == nil {
		*link = &simRanges{stream: stream}
	}
	(*link).draws++
	return r.number(stream, (*link).draws)
}
