package ports

import "time"

// ResourceGroup is a quota that clients share, in request units (PD: pkg/mcs/resourcemanager).
type ResourceGroup struct {
	Name string
	// FillRate is the group's quota in request units per second.
	FillRate float64
	// BurstLimit is the maximum number of unused request units that the group can accumulate. If it is negative, the group
	// has no quota and its consumption is only recorded.
	BurstLimit float64
	// Priority ranges from 1 to 16, or is 0 if unset. Stores serve groups with a higher priority first.
	Priority uint32
}

// UnitCosts are the prices of requests in request units. They are part of PD's configuration (controller.request-unit).
type UnitCosts struct {
	// Read is the base cost of a read request. ReadByte is the cost per byte that a store reads for any request. ReadCPU
	// is the cost per millisecond that a store spends on a read.
	Read, ReadByte, ReadCPU float64
	// Write is the base cost of a write request, and WriteByte is the cost per byte of its keys and values. Both are
	// charged once for each replica.
	Write, WriteByte float64
}

// DefaultUnitCosts returns PD's defaults (PD: client/resource_group/controller/config.go).
func DefaultUnitCosts() UnitCosts {
	return UnitCosts{Read: 0.475, ReadByte: 1. / (64 << 10), ReadCPU: 1. / 3, Write: 1.7, WriteByte: 1. / (1 << 10)}
}

// Penalty is a resource group's consumption on other stores. A store adds it to the group's local consumption when it
// schedules requests, so that a group gains nothing by spreading its load (TiKV: components/resource_control,
// consume_penalty).
type Penalty struct {
	CPU        time.Duration
	WriteBytes int64
}

// Consumption is the resource usage of a resource group's requests.
type Consumption struct {
	// ReadUnits and WriteUnits are request units.
	ReadUnits, WriteUnits float64
	// ReadBytes is the size of the versions that stores read. WriteBytes is the size of the keys and values that were
	// sent.
	ReadBytes, WriteBytes uint64
	// CPU is the time that stores spent processing reads.
	CPU time.Duration
	// Reads and Writes are numbers of requests.
	Reads, Writes uint64
}

// Add adds o to c.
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
	// Client identifies this client. PD divides the group's tokens among its clients.
	Client uint64
	// Units is the number of request units that the client needs for Period.
	Units  float64
	Period time.Duration
	// Used is the client's consumption since its last report.
	Used Consumption
}

// TokenGrant is PD's response to a [TokenRequest]. Units may be less than requested. If Over is 0 the units may be used
// at once; otherwise they become available evenly over that duration. Unlimited is true if the group has no quota.
type TokenGrant struct {
	Units     float64
	Over      time.Duration
	Unlimited bool
}
