package wire

import (
	"encoding/json"

	"github.com/tikvx/tikvx/ports"
)

// UnitCostsKey is the etcd key under which PD stores the resource control configuration for clients (PD:
// pkg/mcs/resourcemanager/server/config.go, ControllerConfig).
const UnitCostsKey = "resource_group/controller"

// controllerConfig is the part of PD's resource control configuration that has the request unit costs.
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

// batchShare is the fraction of the per-batch cost that each request pays (PD: client/resource_group/controller,
// defaultAvgBatchProportion).
const batchShare = 0.7

// ParseUnitCosts parses the value of [UnitCostsKey]. Missing costs get PD's defaults. It returns nil if the value is
// malformed or a cost is negative.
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

// FormatUnitCosts encodes costs as a value for [UnitCostsKey]. It returns nil if a cost is not finite.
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
