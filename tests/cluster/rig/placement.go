package rig

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/pingcap/kvproto/pkg/pdpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
)

// region is a region as PD's HTTP API reports it.
type region struct {
	ID uint64 `json:"id"`
	// Start and End are the bounds in hexadecimal.
	Start  string `json:"start_key"`
	End    string `json:"end_key"`
	Leader peer   `json:"leader"`
	Peers  []peer `json:"peers"`
	Down   []any  `json:"down_peers"`
	// Pending are peers that have not caught up with their leader.
	Pending []any `json:"pending_peers"`
}

type peer struct {
	ID    uint64 `json:"id"`
	Store uint64 `json:"store_id"`
	// Learner is true for a non-voting peer.
	Learner bool `json:"is_learner"`
}

// callAPI calls PD's HTTP API and decodes the response into result, unless result is nil.
func (c *Cluster) callAPI(ctx context.Context, method, path string, body, result any) error {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	var reader io.Reader
	if body != nil {
		text, err := json.Marshal(body)
		if err != nil {
			return err
		}
		reader = bytes.NewReader(text)
	}
	request, err := http.NewRequestWithContext(ctx, method, "http://"+c.PD.Address+"/pd/api/v1/"+path, reader)
	if err != nil {
		return err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close() //nolint:errcheck // read to its end below
	text, err := io.ReadAll(response.Body)
	if err != nil {
		return err
	}
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("%s %s: %s: %s", method, path, response.Status, text)
	}
	if result == nil {
		return nil
	}
	return json.Unmarshal(text, result)
}

// requestTimestamp requests one timestamp from PD over gRPC, as clients do.
func (c *Cluster) requestTimestamp(ctx context.Context, cluster uint64) error {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	conn, err := grpc.NewClient("passthrough:///"+c.PD.Address, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		return err
	}
	defer conn.Close() //nolint:errcheck // one call only
	stream, err := pdpb.NewPDClient(conn).Tso(ctx)
	if err != nil {
		return err
	}
	err = stream.Send(&pdpb.TsoRequest{Header: &pdpb.RequestHeader{ClusterId: cluster}, Count: 1})
	if err != nil {
		return err
	}
	reply, err := stream.Recv()
	if err == nil && reply.GetHeader().GetError() != nil {
		err = errors.New(reply.GetHeader().GetError().GetMessage())
	}
	return err
}

func (c *Cluster) regions(ctx context.Context) ([]region, error) {
	var list struct {
		Regions []region `json:"regions"`
	}
	err := c.callAPI(ctx, http.MethodGet, "regions", nil, &list)
	return list.Regions, err
}

// hasRegions reports whether there are at least minRegions regions, each with a leader, at least replicas voters and no
// pending peer.
func (c *Cluster) hasRegions(minRegions, replicas int) (bool, error) {
	list, err := c.regions(context.Background())
	if err != nil || len(list) < minRegions {
		return false, err
	}
	for _, r := range list {
		voters := 0
		for _, p := range r.Peers {
			if !p.Learner {
				voters++
			}
		}
		if voters < replicas || r.Leader.ID == 0 || len(r.Pending) > 0 {
			return false, nil
		}
	}
	return true, nil
}

// StoreID returns the identifier that PD gave to a store.
func (c *Cluster) StoreID(ctx context.Context, p *Process) (uint64, error) {
	var list struct {
		Stores []struct {
			Store struct {
				ID      uint64 `json:"id"`
				Address string `json:"address"`
			} `json:"store"`
		} `json:"stores"`
	}
	if err := c.callAPI(ctx, http.MethodGet, "stores", nil, &list); err != nil {
		return 0, err
	}
	for _, s := range list.Stores {
		if s.Store.Address == p.Address {
			return s.Store.ID, nil
		}
	}
	return 0, fmt.Errorf("PD knows no store at %s", p.Address)
}

// LeadEverything transfers all region leaders to the store p and waits until PD reports them there.
func (c *Cluster) LeadEverything(ctx context.Context, p *Process) error {
	store, err := c.StoreID(ctx, p)
	if err != nil {
		return err
	}
	// PD evicts all leaders from a store that it considers slow, such as a stopped store. Removing the scheduler prevents
	// the eviction. The call fails if the scheduler has already been removed.
	_ = c.callAPI(ctx, http.MethodDelete, "schedulers/evict-slow-store-scheduler", nil, nil)
	return await(ctx, "one store leads every region", func() (bool, error) {
		list, err := c.regions(ctx)
		if err != nil {
			return false, err
		}
		all := true
		for _, r := range list {
			if r.Leader.Store != store {
				all = false
				// PD rejects the operator if another operator is running. The next poll submits it again.
				_ = c.callAPI(ctx, http.MethodPost, "operators", map[string]any{
					"name": "transfer-leader", "region_id": r.ID, "to_store_id": store,
				}, nil)
			}
		}
		return all, nil
	})
}

// AwaitLeadersElsewhere waits until PD reports a leader on another store for every region, and returns that time.
func (c *Cluster) AwaitLeadersElsewhere(ctx context.Context, store uint64) (time.Time, error) {
	err := await(ctx, "every region is led by another store", func() (bool, error) {
		list, err := c.regions(ctx)
		if err != nil {
			return false, err
		}
		for _, r := range list {
			if r.Leader.Store == store || r.Leader.ID == 0 {
				return false, nil
			}
		}
		return len(list) > 0, nil
	})
	return time.Now(), err
}

// AdvanceSafePoint sets the GC safe point to ts, which allows the stores to drop versions that no snapshot at or after
// ts sees. The stores of these clusters do not actually drop any versions.
func (c *Cluster) AdvanceSafePoint(ctx context.Context, ts uint64) error {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	conn, err := grpc.NewClient("passthrough:///"+c.PD.Address, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		return err
	}
	defer conn.Close() //nolint:errcheck // a few calls only
	pd := pdpb.NewPDClient(conn)
	members, err := pd.GetMembers(ctx, &pdpb.GetMembersRequest{})
	if err != nil {
		return err
	}
	header := &pdpb.RequestHeader{ClusterId: members.GetHeader().GetClusterId()}
	// A PD with the GC state API does not let the GC safe point pass the txn safe point.
	_, err = pd.AdvanceTxnSafePoint(ctx, &pdpb.AdvanceTxnSafePointRequest{Header: header, Target: ts})
	if err != nil && status.Code(err) != codes.Unimplemented {
		return err
	}
	reply, err := pd.UpdateGCSafePoint(ctx, &pdpb.UpdateGCSafePointRequest{Header: header, SafePoint: ts})
	if err == nil && reply.GetNewSafePoint() != ts {
		err = fmt.Errorf("the safe point stays at %d", reply.GetNewSafePoint())
	}
	return err
}
