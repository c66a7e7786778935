package main

import (
	"testing"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/tikvx/tikvx/internal/wire"
	"github.com/tikvx/tikvx/ports"
)

// TestOrigin checks that withOrigin sets the origin to TiDB and leaves the rest of the request unchanged.
func TestOrigin(t *testing.T) {
	header := ports.Header{Region: ports.RegionVersion{ID: 300}, RequestSource: "conform"}
	body := withOrigin(new(wire.Encoder).Append(nil, 7, &header, &ports.GetRequest{Key: []byte("k"), TS: 9}))
	var req kvrpcpb.GetRequest
	if err := req.Unmarshal(body); err != nil {
		t.Fatal(err)
	}
	c := req.Context
	if c.RequestOrigin != kvrpcpb.RequestOrigin_RequestOriginTiDB || c.RegionId != 300 || c.RequestSource != "conform" ||
		string(req.Key) != "k" || req.Version != 9 {
		t.Fatalf("%v", &req)
	}
}
