package main

import (
	"fmt"
	"log/slog"
	"math"
	"net"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/app/backup"
)

// metricsTimeout limits the time for reading a scrape request and for writing its response.
const metricsTimeout = 30 * time.Second

// backupMetrics serves the progress of a backup in Prometheus's text format.
type backupMetrics struct {
	// progress is nil until the backup has opened its folder.
	progress atomic.Pointer[backup.Progress]
	// hasCopy adds the metrics of --copy-to.
	hasCopy bool
}

// serve serves /metrics until stop is called. address is the value of --metrics.
func (m *backupMetrics) serve(address string, logger *slog.Logger) (stop func(), _ error) {
	if !strings.Contains(address, ":") {
		address = net.JoinHostPort("127.0.0.1", address)
	}
	_, port, _ := net.SplitHostPort(address) // the port is empty after an error
	if _, err := strconv.ParseUint(port, 10, 16); err != nil {
		return nil, usageError("--metrics must be a port or host:port")
	}
	listener, err := net.Listen("tcp", address)
	if err != nil {
		return nil, fmt.Errorf("--metrics: %w", err)
	}
	routes := http.NewServeMux()
	routes.HandleFunc("GET /metrics", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/plain; version=0.0.4; charset=utf-8")
		_, _ = w.Write(m.text(time.Now())) // fails only if the scraper has gone
	})
	server := &http.Server{Handler: routes, ReadTimeout: metricsTimeout, WriteTimeout: metricsTimeout}
	var running sync.WaitGroup
	running.Go(func() { _ = server.Serve(listener) }) // the backup continues without its metrics
	logger.Info("serving metrics", "url", "http://"+listener.Addr().String()+"/metrics")
	return func() {
		_ = server.Close()
		running.Wait()
	}, nil
}

// text returns the metrics at the local time now.
func (m *backupMetrics) text(now time.Time) (text []byte) {
	var p backup.Progress
	if latest := m.progress.Load(); latest != nil {
		p = *latest
	}
	age := func(ts tikvx.Timestamp) float64 {
		if ts == 0 {
			return math.Inf(1)
		}
		return max(now.Sub(ts.Time()), 0).Round(time.Millisecond).Seconds()
	}
	ahead := max(p.Position.Time().Sub(now), 0).Round(time.Millisecond)
	for _, metric := range []struct {
		name, kind, help string
		value            float64
	}{
		{"position_age_seconds", "gauge", "Age of the newest restorable moment; +Inf if there is none.", age(p.Position)},
		{"position_ahead_seconds", "gauge", "Time by which the position is ahead of the local clock.", ahead.Seconds()},
		{"base_age_seconds", "gauge", "Age of the newest base; +Inf if there is none.", age(p.LastDump)},
		{"bases_total", "counter", "Bases written.", float64(p.Dumps)},
		{"segments_total", "counter", "Segments written.", float64(p.Segments)},
		{"changes_total", "counter", "Changes written to segments.", float64(p.Changes)},
		{"written_bytes_total", "counter", "Size of the bases and segments written.", float64(p.Bytes)},
		{"gaps_total", "counter", "Gaps, whose moments cannot be restored.", float64(p.Gaps)},
		{"mismatches_total", "counter", "Bases that contradicted the files before them.", float64(p.Mismatches)},
		{"folder_gaps", "gauge", "Gaps in the folder, including those of earlier runs.", float64(p.FolderGaps)},
		{"folder_mismatches", "gauge", "Intervals of the folder that have a mismatch.", float64(p.FolderMismatches)},
		{"copy_position_age_seconds", "gauge", "Age of the copy's position; +Inf if it has none.", age(p.CopyPosition)},
		{"copy_base_age_seconds", "gauge", "Age of the copy's newest base; +Inf if it has none.", age(p.CopyLastDump)},
		{"copy_gaps", "gauge", "Gaps in the copy that have ended or arisen within --keep.", float64(p.CopyGaps)},
	} {
		if strings.HasPrefix(metric.name, "copy_") && !m.hasCopy {
			continue
		}
		text = fmt.Appendf(text, "# HELP %[1]s %[2]s\n# TYPE %[1]s %[3]s\n%[1]s %[4]g\n",
			"tikvx_backup_"+metric.name, metric.help, metric.kind, metric.value)
	}
	return text
}
