package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"os/exec"
	"strings"
	"sync"
	"time"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/tests/cluster/rig"
)

// quotaCase describes a resource group in which every client's demand exceeds the quota.
type quotaCase struct {
	group, description string
	// rate and burst are the fill rate and the burst limit; 0 is no burst limit.
	rate, burst int
	clients     int
	// commands is the number of tikvx commands that use the group before the measurement. Each opens its own client.
	commands int
}

var quotaCases = []quotaCase{
	{group: "equal", description: "three equal clients", rate: 100, burst: 100, clients: 3},
	{group: "noburst", description: "two equal clients, no burst limit", rate: 100, clients: 2},
	{group: "closed", description: "one client after 20 closed ones", rate: 50, burst: 50, clients: 1, commands: 20},
}

const (
	// Shares are measured for quotaWindow, after quotaWarmUp and at least quotaRecovery after the last command.
	quotaWarmUp, quotaRecovery, quotaWindow = 30 * time.Second, 10 * time.Second, 20 * time.Second
	// quotaTolerance is the fraction by which a client's consumption may differ from an equal share.
	quotaTolerance = 0.25
	// quotaReaders is high enough for a client's demand to exceed its share even if a read takes half a second.
	quotaReaders = 32
	quotaKey     = "quota"
)

// shareQuotas runs all cases concurrently on one store and checks the request units that each client gets.
func shareQuotas(ctx context.Context, t *test, sum *result) error {
	logf("clients that share the quota of a resource group")
	cluster, err := t.start(ctx, "quota", rig.Config{Stores: 1})
	if err != nil {
		return err
	}
	defer cluster.Close()
	pd := cluster.PD.Address
	if err := runCommand(ctx, t.command, "--pd", pd, "put", quotaKey, "value"); err != nil {
		return err
	}
	rates, errs := make([][]float64, len(quotaCases)), make([]error, len(quotaCases))
	var cases sync.WaitGroup
	for i, c := range quotaCases {
		cases.Go(func() { rates[i], errs[i] = c.measure(ctx, pd, t.command) })
	}
	cases.Wait()
	if err := errors.Join(errs...); err != nil {
		return err
	}
	for i, c := range quotaCases {
		text := fmt.Sprintf("%s: %.1f of %d RU/s", c.description, rates[i], c.rate)
		logf("  %s", text)
		share := float64(c.rate) / float64(c.clients)
		for _, rate := range rates[i] {
			if math.Abs(rate-share) > quotaTolerance*share {
				sum.violations = append(sum.violations, text)
				break
			}
		}
	}
	return nil
}

// measure returns each client's consumption in request units per second.
func (c quotaCase) measure(ctx context.Context, pd, command string) (rates []float64, err error) {
	if err := c.create(ctx, pd); err != nil {
		return nil, err
	}
	began, readers := time.Now(), make([]*quotaReader, c.clients)
	for i := range readers {
		if readers[i], err = startQuotaReader(ctx, pd, c.group); err != nil {
			return nil, err
		}
		defer func() { err = errors.Join(err, readers[i].stop(ctx)) }()
	}
	for range c.commands {
		if err := runCommand(ctx, command, "--pd", pd, "--resource-group", c.group, "get", quotaKey); err != nil {
			return nil, err
		}
	}
	if err := sleepFor(ctx, max(quotaWarmUp-time.Since(began), quotaRecovery)); err != nil {
		return nil, err
	}
	for _, r := range readers {
		r.take()
	}
	began = time.Now()
	err = sleepFor(ctx, quotaWindow)
	for _, r := range readers {
		rates = append(rates, r.take()/time.Since(began).Seconds())
	}
	return rates, err
}

// create creates the resource group through PD's HTTP API.
func (c quotaCase) create(ctx context.Context, pd string) error {
	body := fmt.Sprintf(`{"name":%q,"mode":1,"r_u_settings":{"r_u":{"settings":{"fill_rate":%d,"burst_limit":%d}}}}`,
		c.group, c.rate, c.burst)
	request, err := http.NewRequestWithContext(
		ctx, http.MethodPost, "http://"+pd+"/resource-manager/api/v1/config/group", strings.NewReader(body))
	if err != nil {
		return err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	text, err := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK {
		err = fmt.Errorf("create the resource group %s: %s: %s", c.group, response.Status, text)
	}
	return errors.Join(err, response.Body.Close())
}

// quotaReader is a client that reads one key as fast as its resource group allows.
type quotaReader struct {
	db      *tikvx.Client
	cancel  context.CancelFunc
	callers sync.WaitGroup

	mu    sync.Mutex
	units float64
	err   error
}

func startQuotaReader(ctx context.Context, pd, group string) (*quotaReader, error) {
	db, err := tikvx.Open(ctx, []string{pd}, tikvx.WithResourceGroup(group))
	if err != nil {
		return nil, err
	}
	snapshot, err := db.Snapshot(ctx)
	if err != nil {
		return nil, errors.Join(err, db.Close(ctx))
	}
	r := &quotaReader{db: db}
	ctx, r.cancel = context.WithCancel(ctx)
	for range quotaReaders {
		r.callers.Go(func() {
			for failed := false; !failed; {
				var cost tikvx.Cost
				_, err := db.SnapshotAt(snapshot.TS(), tikvx.ReportCost(&cost)).Get(ctx, []byte(quotaKey))
				r.mu.Lock()
				r.units += cost.RequestUnits
				if failed = err != nil; failed && ctx.Err() == nil {
					r.err = err
				}
				r.mu.Unlock()
			}
		})
	}
	return r, nil
}

// take returns the request units consumed since the previous call.
func (r *quotaReader) take() (units float64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	units, r.units = r.units, 0
	return units
}

// stop closes the client. It returns the error of a failed read, if any.
func (r *quotaReader) stop(ctx context.Context) error {
	r.cancel()
	r.callers.Wait()
	return errors.Join(r.err, r.db.Close(ctx))
}

func runCommand(ctx context.Context, command string, args ...string) error {
	if out, err := exec.CommandContext(ctx, command, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("tikvx %s: %w: %s", strings.Join(args, " "), err, out)
	}
	return nil
}

// sleepFor waits while rates settle or are measured.
func sleepFor(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
