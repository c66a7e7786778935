package main

import (
	"context"
	"sync"

	"github.com/pingcap/kvproto/pkg/pdpb"
	"github.com/tikv/client-go/v2/oracle"
	pd "github.com/tikv/pd/client"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
)

// tsoClient gets timestamps from PD over one stream. It sends one request for all waiting callers.
type tsoClient struct {
	stream     pdpb.PD_TsoClient
	header     *pdpb.RequestHeader
	waiting    chan chan uint64
	replyChans sync.Pool
}

func dialPD(ctx context.Context, client pd.Client) (*tsoClient, error) {
	leader := client.GetLeaderURL()
	connection, err := grpc.NewClient(leader[len("http://"):], grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		return nil, err
	}
	stream, err := pdpb.NewPDClient(connection).Tso(context.WithoutCancel(ctx))
	if err != nil {
		return nil, err
	}
	t := &tsoClient{
		stream: stream, header: &pdpb.RequestHeader{ClusterId: client.GetClusterID(ctx)},
		waiting: make(chan chan uint64, 1024),
	}
	t.replyChans.New = func() any { return make(chan uint64, 1) }
	go t.serve()
	return t, nil
}

// next returns a timestamp, or 0 if the stream has ended.
func (t *tsoClient) next() uint64 {
	answer := t.replyChans.Get().(chan uint64)
	t.waiting <- answer
	ts := <-answer
	t.replyChans.Put(answer)
	return ts
}

func (t *tsoClient) serve() {
	var batch []chan uint64
	for first := range t.waiting {
		batch = append(batch[:0], first)
		for len(t.waiting) > 0 {
			batch = append(batch, <-t.waiting)
		}
		count := uint32(len(batch))
		err := t.stream.Send(&pdpb.TsoRequest{Header: t.header, Count: count})
		var reply *pdpb.TsoResponse
		if err == nil {
			reply, err = t.stream.Recv()
		}
		for i, answer := range batch {
			if err != nil {
				answer <- 0
				continue
			}
			last := reply.Timestamp
			answer <- oracle.ComposeTS(last.Physical, last.Logical-int64(count)+1+int64(i))
		}
	}
}
