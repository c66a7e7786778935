package main

import (
	"context"
	"fmt"

	"github.com/pingcap/kvproto/pkg/errorpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
)

// read gets a key that exists.
func (r *regionCache) read(ctx context.Context, key []byte, ts uint64) error {
	return r.try(ctx, key, func(at *region) (*errorpb.Error, error) {
		answer, err := at.leader.do(tikvpb.BatchCommandsRequest_Request{Cmd: &tikvpb.BatchCommandsRequest_Request_Get{
			Get: &kvrpcpb.GetRequest{Context: at.header, Key: key, Version: ts},
		}})
		reply := answer.GetGet()
		if err == nil && (reply == nil || reply.Error != nil || reply.NotFound) {
			err = fmt.Errorf("bad reply: %v", answer)
		}
		return reply.GetRegionError(), err
	})
}

// lockTTL is the lock TTL in milliseconds that both tikvx and client-go use.
const lockTTL = 3000

// commit writes key with one-phase commit. The commit_ts is above currentTS.
func (r *regionCache) commit(ctx context.Context, key, value []byte, startTS, currentTS uint64) error {
	return r.try(ctx, key, func(at *region) (*errorpb.Error, error) {
		answer, err := at.leader.do(tikvpb.BatchCommandsRequest_Request{Cmd: &tikvpb.BatchCommandsRequest_Request_Prewrite{
			Prewrite: &kvrpcpb.PrewriteRequest{
				Context: at.header, Mutations: []*kvrpcpb.Mutation{{Key: key, Value: value}}, PrimaryLock: key,
				StartVersion: startTS, LockTtl: lockTTL, TxnSize: 1, MinCommitTs: currentTS + 1,
				UseAsyncCommit: true, TryOnePc: true,
			},
		}})
		reply := answer.GetPrewrite()
		if err == nil && reply.GetRegionError() == nil && reply.GetOnePcCommitTs() == 0 {
			err = fmt.Errorf("bad reply: %v", answer)
		}
		return reply.GetRegionError(), err
	})
}

// rawGet gets a raw key that exists.
func (r *regionCache) rawGet(ctx context.Context, key []byte) error {
	return r.try(ctx, key, func(at *region) (*errorpb.Error, error) {
		answer, err := at.leader.do(tikvpb.BatchCommandsRequest_Request{Cmd: &tikvpb.BatchCommandsRequest_Request_RawGet{
			RawGet: &kvrpcpb.RawGetRequest{Context: at.header, Key: key},
		}})
		reply := answer.GetRawGet()
		if err == nil && (reply == nil || reply.Error != "" || reply.NotFound) {
			err = fmt.Errorf("bad reply: %v", answer)
		}
		return reply.GetRegionError(), err
	})
}

// rawPut writes a raw key, with its latch if atomic is set.
func (r *regionCache) rawPut(ctx context.Context, key, value []byte, atomic bool) error {
	return r.try(ctx, key, func(at *region) (*errorpb.Error, error) {
		answer, err := at.leader.do(tikvpb.BatchCommandsRequest_Request{Cmd: &tikvpb.BatchCommandsRequest_Request_RawPut{
			RawPut: &kvrpcpb.RawPutRequest{Context: at.header, Key: key, Value: value, ForCas: atomic},
		}})
		reply := answer.GetRawPut()
		if err == nil && (reply == nil || reply.Error != "") {
			err = fmt.Errorf("bad reply: %v", answer)
		}
		return reply.GetRegionError(), err
	})
}
