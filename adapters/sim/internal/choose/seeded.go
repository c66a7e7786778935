package choose

import (
	"fmt"
	"math/rand/v2"
	"strings"
)

// Seeded makes pseudorandom decisions from a seed. Each fault site returns a nonzero choice at its own rate. The other
// sites choose uniformly.
type Seeded struct {
	random rand.PCG
	seed   uint64
	faults FaultSet
	// rates holds each site's fault probability in units of 1/2^32.
	rates [numSites]uint32
}

// pcgStream is the second seed word of the PCG generators.
const pcgStream = 0x9e3779b97f4a7c15

// siteRates holds the default probability of a nonzero choice at each site. Sites without an entry choose uniformly.
// Some sites serve several fault classes.
var siteRates = [numSites]float64{
	SiteHint:        0.2,
	SiteRequestLost: 0.003, SiteReplyLost: 0.003, SiteDuplicate: 0.01, SiteSlow: 0.003, SiteReset: 0.0005, SiteDial: 0.1,
	SiteBusy: 0.005, SiteStale: 0.002,
	SiteOracleGap: 0.01, SiteOracleSlow: 0.01, SiteStalePD: 0.2, SiteGapPD: 0.1, SiteBlankPD: 0.05,
	SiteDisturb: 0.9, SiteKeep: 0.2, SiteHandOver: 0.5, SiteRawError: 0.002,
}

// siteFaults holds the fault classes of each site. A fault site returns 0 unless one of its classes is allowed.
var siteFaults = [numSites]FaultSet{
	SiteRequestLost: 1 << FaultRequestLost, SiteReplyLost: 1 << FaultReplyLost,
	SiteDuplicate: 1<<FaultDuplicate | 1<<FaultLateDuplicate, SiteSlow: 1 << FaultSlow,
	SiteReset: 1 << FaultReset, SiteDial: 1 << FaultDial, SiteBusy: 1 << FaultBusy,
	SiteStale: 1<<FaultStaleCommand | 1<<FaultUndetermined | 1<<FaultDestroyPeer, SiteBlankPD: 1 << FaultBlankPD,
	SiteOracleGap: 1 << FaultOracleGap, SiteOracleSlow: 1 << FaultOracleSlow,
	SiteStalePD: 1 << FaultStalePD, SiteGapPD: 1 << FaultGapPD,
	SiteDisturb: Disturbances, SiteKeep: 1 << FaultLostLock, SiteHandOver: 1 << FaultLostLock,
	SiteRawError: 1 << FaultRawError,
	SiteCutOff:   1 << FaultCutOff, SiteConflict: 1 << FaultConflict, SiteStall: 1 << FaultStall,
	SiteSuspension: 1 << FaultSuspension, SiteClocks: 1 << FaultClocks, SiteKill: 1 << FaultKill,
	SiteHostPartition: 1 << FaultCutOff, SiteHostStream: 1 << FaultStall, SiteHostClose: 1 << FaultKill,
	SiteHostTruncate: 1<<FaultCutOff | 1<<FaultKill,
}

// NewSeeded returns a chooser with the default fault rates. It injects only the allowed fault classes.
func NewSeeded(seed uint64, allowed FaultSet) *Seeded {
	s := &Seeded{seed: seed, faults: allowed, random: *rand.NewPCG(seed, pcgStream)}
	for site := range numSites {
		if siteFaults[site] == 0 || siteFaults[site]&allowed != 0 {
			s.rates[site] = scaleRate(siteRates[site])
		}
	}
	return s
}

func scaleRate(chance float64) uint32 { return uint32(min(chance, 1) * (1<<32 - 1)) }

// NewSwarm is like NewSeeded, but for swarm testing with many short runs. The seed first selects a subset of the
// allowed classes and scales their rates. This reaches combinations that a run with all classes enabled would never
// show.
func NewSwarm(seed uint64, allowed FaultSet) *Seeded {
	draw := rand.New(rand.NewPCG(seed, ^uint64(pcgStream)))
	var enabled FaultSet
	for f := range numFaults {
		if allowed.Has(f) && draw.IntN(3) > 0 {
			enabled |= 1 << f
		}
	}
	s := NewSeeded(seed, enabled)
	for site := range numSites {
		if siteFaults[site] != 0 && site != SiteDisturb {
			weights := [...]float64{0.25, 1, 1, 4}
			s.rates[site] = scaleRate(float64(s.rates[site]) / (1 << 32) * weights[draw.IntN(len(weights))])
		}
	}
	return s
}

// trafficSites are the fault sites that are consulted for every message or timestamp.
var trafficSites = [...]Site{
	SiteRequestLost, SiteReplyLost, SiteDuplicate, SiteSlow, SiteReset, SiteBusy, SiteStale, SiteOracleGap, SiteOracleSlow,
}

// Rarer divides the rates of per-message and per-timestamp faults by divisor, and returns s. A divisor of 0 counts as
// 1. The default rates suit short runs with little traffic. Lower rates suit many callers that share a few connections,
// because each delayed message also delays the other callers.
func (s *Seeded) Rarer(divisor uint32) *Seeded {
	for _, site := range trafficSites {
		s.rates[site] /= max(divisor, 1)
	}
	return s
}

// Faults returns the classes that can happen in this run.
func (s *Seeded) Faults() FaultSet { return s.faults }

// Choose implements [Chooser].
func (s *Seeded) Choose(site Site, n int) int {
	if siteRates[site] == 0 {
		return int(uint64(uint32(s.random.Uint64())) * uint64(n) >> 32)
	}
	chance := s.rates[site]
	if chance == 0 {
		return 0
	}
	x := s.random.Uint64()
	if uint32(x) >= chance {
		return 0
	}
	return 1 + int((x>>32)*uint64(n-1)>>32)
}

// String prints the seed and the run's fault rates, which show the faults to expect.
func (s *Seeded) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "seed=%d", s.seed)
	for site := range numSites {
		if siteFaults[site] != 0 && s.rates[site] != 0 {
			fmt.Fprintf(&b, " %s=%.4f", site, float64(s.rates[site])/(1<<32))
		}
	}
	return b.String()
}
