package rig

import (
	"context"
	"errors"
	"net"
	"path/filepath"
	"testing"
	"time"
)

// TestAwaitStores checks that awaitStores returns only when every store accepts connections.
func TestAwaitStores(t *testing.T) {
	first, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer first.Close()
	late, err := freeAddress()
	if err != nil {
		t.Fatal(err)
	}
	c := &Cluster{Stores: []*Process{
		{Name: "first", Address: first.Addr().String()}, {Name: "late", Address: late},
	}}
	ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
	defer cancel()
	if err := c.awaitStores(ctx); !errors.Is(err, context.DeadlineExceeded) {
		t.Fatalf("a store that does not listen is waited for: %v", err)
	}
	there := make(chan error, 1)
	go func() { there <- c.awaitStores(t.Context()) }()
	second, err := net.Listen("tcp", late)
	if err != nil {
		t.Fatal(err)
	}
	defer second.Close()
	if err := <-there; err != nil {
		t.Fatal(err)
	}
}

// TestAwaitAnotherStart checks that a failed start is retried in a new directory.
func TestAwaitAnotherStart(t *testing.T) {
	tries := 0
	second := func(_ context.Context, dir string) (*Cluster, error) {
		if tries++; tries == 1 {
			return nil, errors.New("another process has the port")
		}
		return &Cluster{dir: dir}, nil
	}
	c, err := retryStart(t.Context(), t.TempDir(), startTries, startTimeout, second)
	if err != nil || tries != 2 || filepath.Base(c.dir) != "start2" {
		t.Fatalf("%d tries: %v", tries, err)
	}
}

// The other tests start real servers.

func servers(t *testing.T) Servers {
	t.Helper()
	root, err := Root()
	if err != nil {
		t.Fatal(err)
	}
	b, err := FromEnvironment(t.Context(), root)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func TestClusterComesBackAfterPDWasKilled(t *testing.T) {
	b := servers(t)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	c, err := Start(ctx, b, t.TempDir(), Config{Stores: 1})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	c.PD.Kill()
	if err := c.PD.Restart(); err != nil {
		t.Fatal(err)
	}
	if err := c.AwaitPD(ctx); err != nil {
		t.Fatal(err)
	}
}

func TestRaftStoresElectWhenTheLeaderDies(t *testing.T) {
	b := servers(t)
	ctx, cancel := context.WithTimeout(t.Context(), 4*time.Minute)
	defer cancel()
	c, err := Start(ctx, b, t.TempDir(), Config{Stores: 3, Tick: FastTick})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if err := c.LeadEverything(ctx, c.Stores[0]); err != nil {
		t.Fatal(err)
	}
	id, err := c.StoreID(ctx, c.Stores[0])
	if err != nil {
		t.Fatal(err)
	}
	killed := time.Now()
	c.Stores[0].Kill()
	elected, err := c.AwaitLeadersElsewhere(ctx, id)
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("elected after %v", elected.Sub(killed).Round(time.Millisecond))
}
