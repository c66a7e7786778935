package pd

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"strings"

	"github.com/pingcap/kvproto/pkg/keyspacepb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tikvx/tikvx/ports"
)

// keyspacePage is the number of keyspaces that PD is asked for at a time. PD reads them in one transaction of etcd,
// which fails with more than 128 (pkg/keyspace/keyspace.go: LoadRangeKeyspace).
const keyspacePage = 100

func (a *admin) listKeyspaces(ctx context.Context, reply *ports.AdminReply) error {
	for next := uint32(0); ; {
		r, err := keyspacepb.NewKeyspaceClient(a.conn).GetAllKeyspaces(ctx, &keyspacepb.GetAllKeyspacesRequest{
			Header: a.header, StartKeyspace: &keyspacepb.GetAllKeyspacesRequest_StartId{StartId: next}, Limit: keyspacePage,
		})
		if err = responseError(err, r); err != nil {
			return err
		}
		for _, meta := range r.GetKeyspaces() {
			reply.Keyspaces = append(reply.Keyspaces, keyspace(meta))
			next = meta.GetId() + 1
		}
		if len(r.GetKeyspaces()) < keyspacePage {
			return nil
		}
	}
}

// maxWebAnswer bounds what is read of an answer.
const maxWebAnswer = 64 << 10

// createKeyspace uses PD's HTTP API, since gRPC has no request for it.
func (a *admin) createKeyspace(ctx context.Context, reply *ports.AdminReply) error {
	secure, err := a.client.secure.Config()
	if err != nil {
		return err
	}
	transport := &http.Transport{Proxy: http.ProxyFromEnvironment, TLSClientConfig: secure, DisableKeepAlives: true}
	defer transport.CloseIdleConnections() // also cancels a dial or a handshake, which would outlive the request
	if own := a.client.transport; own.Dialer != nil {
		transport.Proxy, transport.DialContext = nil, own.DialContext
	}
	body, err := json.Marshal(map[string]any{"name": a.req.Name, "config": map[string]string{}})
	if err != nil {
		return err
	}
	url := strings.TrimSuffix(a.client.members.sd.GetServingURL(), "/") + "/pd/api/v2/keyspaces"
	post, err := http.NewRequestWithContext(ctx, http.MethodPost, url, bytes.NewReader(body))
	if err != nil {
		return err
	}
	post.Header.Set("Content-Type", "application/json")
	r, err := (&http.Client{Transport: transport}).Do(post)
	if err != nil {
		return status.Error(codes.Unavailable, err.Error())
	}
	defer func() { _ = r.Body.Close() }()
	answer, err := io.ReadAll(io.LimitReader(r.Body, maxWebAnswer))
	if err != nil {
		return status.Error(codes.Unavailable, err.Error())
	}
	return created(r.StatusCode, answer, &reply.Keyspace)
}

// created reads PD's answer to the creation of a keyspace.
func created(code int, answer []byte, k *ports.Keyspace) error {
	switch code {
	case http.StatusOK:
	case http.StatusNotFound, http.StatusMethodNotAllowed:
		return status.Error(codes.Unimplemented, "PD creates no keyspaces")
	default:
		return status.Error(codes.Unknown, "[PD:"+string(answer))
	}
	var meta struct {
		ID     uint32
		Name   string
		State  string
		Config map[string]string
	}
	if err := json.Unmarshal(answer, &meta); err != nil {
		return status.Error(codes.Internal, "PD has described no keyspace")
	}
	*k = ports.Keyspace{
		ID: ports.KeyspaceID(meta.ID), Name: meta.Name, OwnGC: ownGC(meta.Config),
		State: ports.KeyspaceState(keyspacepb.KeyspaceState_value[meta.State]),
	}
	return nil
}
