package message

import (
	"fmt"
	"strings"

	"github.com/tikvx/tikvx/ports"
)

// QueryName returns the name of a region or store lookup for the trace.
func QueryName(k ports.QueryKind) string {
	switch k {
	case ports.QueryRegion:
		return "GetRegion"
	case ports.QueryRegionByEnd:
		return "GetPrevRegion"
	case ports.QueryRegions:
		return "ScanRegions"
	case ports.QueryStore:
		return "GetStore"
	case ports.QueryRegionByID:
		return "GetRegionByID"
	case ports.QueryStores:
		return "GetAllStores"
	default:
		return "Lookup"
	}
}

// DescribePlacement formats PD's response to a lookup for the trace: "r4.1 on s1, r8.2 without a leader".
func DescribePlacement(regions []ports.Region, stores []ports.Store) string {
	const maxParts = 4
	var parts []string
	for i := range regions {
		r := &regions[i]
		where := "without a leader"
		for _, p := range r.Peers {
			if p.ID == r.Leader {
				where = fmt.Sprintf("on s%d", p.Store)
			}
		}
		parts = append(parts, fmt.Sprintf("r%d.%d %s", r.ID, r.Epoch.Version, where))
	}
	for i := range stores {
		where := "without an address"
		if stores[i].Address != "" {
			where = "at " + stores[i].Address
		}
		parts = append(parts, fmt.Sprintf("s%d %s", stores[i].ID, where))
	}
	switch {
	case len(parts) == 0:
		return "nothing found"
	case len(parts) > maxParts:
		parts = append(parts[:maxParts], fmt.Sprintf("and %d more", len(parts)-maxParts))
	}
	return strings.Join(parts, ", ")
}

// AdminName returns the name of an administrative request to PD for the trace.
func AdminName(k ports.AdminKind) string {
	if name, ok := adminNames[k]; ok {
		return name
	}
	return "Administer"
}

var adminNames = map[ports.AdminKind]string{
	ports.AdminGCState:              "GCState",
	ports.AdminAdvanceTxnSafePoint:  "AdvanceTxnSafePoint",
	ports.AdminAdvanceGCSafePoint:   "AdvanceGCSafePoint",
	ports.AdminSetBarrier:           "SetBarrier",
	ports.AdminDeleteBarrier:        "DeleteBarrier",
	ports.AdminSetGlobalBarrier:     "SetGlobalBarrier",
	ports.AdminDeleteGlobalBarrier:  "DeleteGlobalBarrier",
	ports.AdminKeyspace:             "Keyspace",
	ports.AdminKeyspaceByID:         "KeyspaceByID",
	ports.AdminScatter:              "Scatter",
	ports.AdminScattering:           "Scattering",
	ports.AdminFindTiDB:             "FindTiDB",
	ports.AdminKeyspaces:            "Keyspaces",
	ports.AdminCreateKeyspace:       "CreateKeyspace",
	ports.AdminSetKeyspaceState:     "SetKeyspaceState",
	ports.AdminExternalTimestamp:    "ExternalTimestamp",
	ports.AdminSetExternalTimestamp: "SetExternalTimestamp",
	ports.AdminResourceGroup:        "ResourceGroup",
	ports.AdminAcquireTokens:        "AcquireTokens",
	ports.AdminStoreSpace:           "StoreSpace",
	ports.AdminGetGCSafePoint:       "GetGCSafePoint",
	ports.AdminUpdateGCSafePoint:    "UpdateGCSafePoint",
	ports.AdminUpdateService:        "UpdateService",
	ports.AdminDeleteService:        "DeleteService",
	ports.AdminServices:             "Services",
	ports.AdminSavedSafePoint:       "SavedSafePoint",
	ports.AdminPublishSafePoint:     "PublishSafePoint",
	ports.AdminTiDBMinStartTS:       "TiDBMinStartTS",
}

// RefusalText returns PD's reason for rejecting an administrative request, or "" if PD has accepted it.
func RefusalText(r ports.AdminRefusal) string {
	if text, ok := refusalTexts[r]; ok {
		return text
	}
	return "rejected"
}

var refusalTexts = map[ports.AdminRefusal]string{
	ports.AdminAccepted:              "",
	ports.AdminRefusedArgument:       "invalid argument",
	ports.AdminRefusedReserved:       "reserved name",
	ports.AdminRefusedDecreasing:     "the value would decrease",
	ports.AdminRefusedBeyondTxn:      "beyond the txn safe point",
	ports.AdminRefusedBehindTxn:      "behind the txn safe point",
	ports.AdminRefusedSharedGC:       "the keyspace has no GC of its own",
	ports.AdminRefusedNoKeyspace:     "no such keyspace",
	ports.AdminRefusedNoRegion:       "no such region",
	ports.AdminRefusedKeyspaceExists: "the keyspace exists",
	ports.AdminRefusedKeyspaceState:  "not possible in the keyspace's state",
	ports.AdminRefusedFuture:         "the timestamp is in the future",
	ports.AdminRefusedNoGroup:        "no such resource group",
	ports.AdminRefusedNoEtcd:         "etcd cannot be reached",
	ports.AdminRefusedGCStates:       "PD has GC states",
	ports.AdminRefusedBelowFloor:     "below the floor of global barriers",
}
