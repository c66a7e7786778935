package ports

import "time"

// ResourceGroup is a quota that clients share, in request units (PD: pkg/mcs/resourcemanager).
type ResourceGroup struct {
	Name string
	// FillRate is how many request units the group gets in a second.
	FillRate float64
	// BurstLimit is how many request units it saves when it needs less. Below 0 the group has no quota, and is only
	// accounted.
	BurstLimit float64
	// Priority is from 1 to 16, or 0 if the group has none. Stores serve groups with a higher one first.
	Priority uint32
}

// UnitCosts say how many request units requests cost. They are part of PD's configuration (controller.request-unit).
type UnitCosts struct {
	// Read is the cost of a read request, ReadByte that of a byte that a store reads for any request, and ReadCPU that
	// of a millisecond in which it works on a read.
	Read, ReadByte, ReadCPU float64
	// Write is the cost of a write request and WriteByte that of a byte of its keys and values, both for each replica.
	Write, WriteByte float64
}

// DefaultUnitCosts returns PD's defaults (PD: client/resource_group/controller/config.go).
func DefaultUnitCosts() UnitCosts {
	return UnitCosts{Read: 0.475, ReadByte: 1. / (64 << 10), ReadCPU: 1. / 3, Write: 1.7, WriteByte: 1. / (1 << 10)}
}

// Penalty is what a resource group has used on other stores. A store adds it to the group's use when it schedules
// requests, so that a group gains nothing by spreading its load (TiKV: components/resource_control, consume_penalty).
type Penalty struct {
	CPU        time.Duration
	WriteBytes int64
}

// Consumption is what requests of a resource group have used.
type Consumption struct {
	// ReadUnits and WriteUnits are request units.
	ReadUnits, WriteUnits float64
	// ReadBytes are those of versions that stores have read, WriteBytes those of keys and values that were sent.
	ReadBytes, WriteBytes uint64
	// CPU is the time in which stores worked on reads.
	CPU time.Duration
	// Reads and Writes are requests.
	Reads, Writes uint64
}

// Add adds another consumption.
func (c *Consumption) Add(o *Consumption) {
	c.ReadUnits += o.ReadUnits
	c.WriteUnits += o.WriteUnits
	c.ReadBytes += o.ReadBytes
	c.WriteBytes += o.WriteBytes
	c.CPU += o.CPU
	c.Reads += o.Reads
	c.Writes += o.Writes
}

// Units returns the request units of reads and writes together.
func (c *Consumption) Units() float64 { return c.ReadUnits + c.WriteUnits }

// TokenRequest asks PD for tokens of a resource group, each worth one request unit.
type TokenRequest struct {
	// Client distinguishes the clients of the group, among which PD divides the tokens.
	Client uint64
	// Units is how many the client needs for Period.
	Units  float64
	Period time.Duration
	// Used is what the client has consumed and not reported yet.
	Used Consumption
}

// TokenGrant is PD's answer to a [TokenRequest]. Units may be fewer than were asked for. They may be used at once, or,
// if Over is not 0, evenly during this time. Unlimited: the group has no quota.
type TokenGrant struct {
	Units     float64
	Over      time.Duration
	Unlimited bool
}
