package wire

import (
	"encoding/json"

	"github.com/tikvx/tikvx/ports"
)

// UnitCostsKey is the key in PD's etcd of the configuration for clients of resource groups (PD:
// pkg/mcs/resourcemanager/server/config.go, ControllerConfig).
const UnitCostsKey = "resource_group/controller"

// controllerConfig is the part of that configuration that has the costs.
type controllerConfig struct {
	Units struct {
		Read       float64 `json:"read-base-cost"`
		ReadBatch  float64 `json:"read-per-batch-base-cost"`
		ReadByte   float64 `json:"read-cost-per-byte"`
		ReadCPU    float64 `json:"read-cpu-ms-cost"`
		Write      float64 `json:"write-base-cost"`
		WriteBatch float64 `json:"write-per-batch-base-cost"`
		WriteByte  float64 `json:"write-cost-per-byte"`
	} `json:"request-unit"`
}

// batchShare is how much of the cost of a batch each request pays (PD: client/resource_group/controller,
// defaultAvgBatchProportion).
const batchShare = 0.7

// ParseUnitCosts returns the costs in the value of [UnitCostsKey], with PD's defaults for those that it lacks. It
// returns nil if the value is malformed or a cost is negative.
func ParseUnitCosts(value []byte) *ports.UnitCosts {
	var config controllerConfig
	u, defaults := &config.Units, ports.DefaultUnitCosts()
	u.Read, u.ReadBatch, u.Write, u.WriteBatch = 1./8, 1./2, 1, 1
	u.ReadByte, u.ReadCPU, u.WriteByte = defaults.ReadByte, defaults.ReadCPU, defaults.WriteByte
	if json.Unmarshal(value, &config) != nil ||
		min(u.Read, u.ReadBatch, u.ReadByte, u.ReadCPU, u.Write, u.WriteBatch, u.WriteByte) < 0 {
		return nil
	}
	return &ports.UnitCosts{
		Read: u.Read + batchShare*u.ReadBatch, ReadByte: u.ReadByte, ReadCPU: u.ReadCPU,
		Write: u.Write + batchShare*u.WriteBatch, WriteByte: u.WriteByte,
	}
}

// FormatUnitCosts returns a value of [UnitCostsKey] with these costs, nil if one of them is not finite.
func FormatUnitCosts(c ports.UnitCosts) []byte {
	var config controllerConfig
	u := &config.Units
	u.Read, u.ReadByte, u.ReadCPU, u.Write, u.WriteByte = c.Read, c.ReadByte, c.ReadCPU, c.Write, c.WriteByte
	value, err := json.Marshal(config)
	if err != nil {
		return nil
	}
	return value
}
