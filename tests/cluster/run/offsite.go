package main

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/tests/cluster/rig"
	"github.com/tikvx/tikvx/tests/support/s3env"
)

const (
	offsiteBucket = "backups"
	offsiteURL    = "s3://" + offsiteBucket + "/meta"
	// The source has bulkValues random values of bulkValueSize bytes, so that a base exceeds uploadPart.
	bulkValues, bulkValueSize = 160, 128 << 10
	uploadPart                = 16 << 20
)

// offsiteTest is the state of the test step "offsite".
type offsiteTest struct {
	*test
	bucket *rig.Seaweed
	proxy  *throttlingProxy
	// age is the path of that program, identity that of the secret key, and recipient the public key.
	age, identity, recipient string
	job                      *backupProcess
	// moment is the timestamp to restore, and want the source's dump at it.
	moment string
	want   []byte
}

// copyOffsite keeps an encrypted copy of a backup in SeaweedFS, while the backup is killed and the bucket fails. It
// then deletes the folder and the cluster, and restores from the copy. It runs on one TiKV store, or on tikvx serve.
// One request in ten is throttled throughout.
func copyOffsite(ctx context.Context, t *test, _ *result) error {
	o := &offsiteTest{test: t, identity: filepath.Join(t.dir, "key.txt")}
	if err := o.startBucket(ctx); err != nil {
		return err
	}
	defer o.bucket.Kill()
	o.proxy = startThrottlingProxy(o.bucket.Address)
	defer o.proxy.Close()
	if err := s3env.Isolate(o.proxy.Listener.Addr().String()); err != nil {
		return err
	}
	if err := o.backUp(ctx); err != nil {
		return err
	}
	if err := errors.Join(os.RemoveAll(o.job.dir), o.restore(ctx)); err != nil {
		return err
	}
	size, err := o.decryptBase(ctx)
	if err == nil {
		fmt.Printf("offsite: ok restored_bytes=%d base_bytes=%d throttled=%d equal\n", len(o.want), size,
			o.proxy.requests.Load()/throttleEvery)
	}
	return err
}

// startBucket builds age, makes a key, and starts SeaweedFS.
func (o *offsiteTest) startBucket(ctx context.Context) error {
	root, err := rig.Root()
	if err != nil {
		return err
	}
	weed, err := rig.FindSeaweed(ctx, root)
	if err != nil {
		return err
	}
	o.age = filepath.Join(root, "out", "cluster-age")
	for _, suffix := range []string{"", "-keygen"} {
		err := rig.BuildProgram(ctx, filepath.Join(root, "tests", "cluster"), o.age+suffix, "filippo.io/age/cmd/age"+suffix)
		if err != nil {
			return err
		}
	}
	if _, err := outputOf(ctx, o.age+"-keygen", "-o", o.identity); err != nil {
		return err
	}
	public, err := outputOf(ctx, o.age+"-keygen", "-y", o.identity)
	if err != nil {
		return err
	}
	o.recipient = strings.TrimSpace(string(public))
	o.bucket, err = rig.StartSeaweed(ctx, weed, filepath.Join(o.dir, "s3"), s3env.AccessKey, s3env.SecretKey)
	if err != nil {
		return err
	}
	if _, err = o.askFiler(ctx, http.MethodPost, "/"); err != nil {
		o.bucket.Kill()
	}
	return err
}

// outputOf runs a program, and returns its standard output.
func outputOf(ctx context.Context, program string, args ...string) ([]byte, error) {
	var out bytes.Buffer
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Stdout = &out
	_, err := timed(cmd)
	return out.Bytes(), err
}

// askFiler sends a request for a path in the bucket to SeaweedFS's own HTTP service, which needs no signature.
func (o *offsiteTest) askFiler(ctx context.Context, method, path string) ([]byte, error) {
	url := "http://" + o.bucket.Filer + "/buckets/" + offsiteBucket + path
	request, err := http.NewRequestWithContext(ctx, method, url, nil)
	if err != nil {
		return nil, err
	}
	request.Header.Set("Accept", "application/json")
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	if response.StatusCode >= http.StatusMultipleChoices {
		return nil, fmt.Errorf("%s %s: %s", method, url, response.Status)
	}
	return io.ReadAll(response.Body)
}

// backUp runs the source and its backup, takes the dump, and ends both with SIGKILL.
func (o *offsiteTest) backUp(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx) // kills the backup after a failure
	defer cancel()
	pd, stop, err := o.startEmpty(ctx, "offsite-source")
	if err != nil {
		return err
	}
	defer stop()
	client, err := tikvx.Open(ctx, []string{pd})
	if err != nil {
		return err
	}
	defer client.Close(ctx) //nolint:errcheck // the run is over
	for i := range bulkValues {
		value := make([]byte, bulkValueSize)
		_, _ = rand.Read(value) // it never fails
		put := func(_ context.Context, tx *tikvx.Txn) error { return tx.Put([]byte(dumpKey("bulk/", i)), value) }
		if err := client.Update(ctx, put); err != nil {
			return err
		}
	}
	o.job = o.newBackup("offsite-folder", pd, "", "--every=1s", "--base-every=30s", "--copy-to", offsiteURL,
		"--encrypt-to", o.recipient)
	if err := o.rejectWrongSecret(ctx); err != nil {
		return err
	}
	var writer sync.WaitGroup
	defer writer.Wait()
	load, endLoad := context.WithCancelCause(ctx)
	defer endLoad(nil)
	writer.Go(func() {
		endLoad(writePaced(load, func() error {
			_, err := changeKeys(load, client, "k/", churnKeys)
			return err
		}))
	})
	if err := o.injectFaults(ctx, client); err != nil {
		return err
	}
	// The moment is the end of a segment, since a backup of all keys rounds other moments down.
	status, err := o.job.status(ctx)
	if err != nil {
		return err
	}
	o.moment = fmt.Sprint(uint64(status.Position.TS))
	if o.want, err = outputOf(ctx, o.command, "dump", "--at", o.moment, "--pd", pd); err != nil {
		return err
	}
	return errors.Join(o.awaitCopy(ctx, client), o.job.end(syscall.SIGKILL), context.Cause(load))
}

// rejectWrongSecret requires that a first start with a wrong secret fails, and does not print it.
func (o *offsiteTest) rejectWrongSecret(ctx context.Context) error {
	const secret = "mistypedsecret"
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, o.command, append([]string{"backup", "run", o.job.dir}, o.job.flags...)...)
	cmd.Env = append(os.Environ(), "AWS_SECRET_ACCESS_KEY="+secret)
	out, err := cmd.CombinedOutput()
	if err == nil || !bytes.Contains(out, []byte("SignatureDoesNotMatch")) || bytes.Contains(out, []byte(secret)) {
		return fmt.Errorf("a start with a wrong secret has printed: %s", out)
	}
	return nil
}

// injectFaults kills the backup several times, and then the bucket. The folder must advance without the bucket, also
// after a restart, and the copy must catch up.
func (o *offsiteTest) injectFaults(ctx context.Context, client *tikvx.Client) error {
	start := func() error { return o.job.start(ctx) }
	kill := func() error { return o.job.end(syscall.SIGKILL) }
	awaitFolder := func() error { return o.job.awaitPresent(ctx, client) }
	awaitCopy := func() error { return o.awaitCopy(ctx, client) }
	killBucket := func() error {
		o.bucket.Kill()
		return nil
	}
	for _, step := range []func() error{
		start, awaitFolder, kill, start, awaitFolder, kill, start, awaitCopy,
		o.bucket.Stop, awaitFolder, awaitFolder, o.bucket.Continue, awaitCopy,
		killBucket, awaitFolder, kill, start, awaitFolder, awaitFolder, o.bucket.Restart, awaitCopy, kill, start,
	} {
		if err := step(); err != nil {
			return err
		}
	}
	return nil
}

// awaitCopy waits until "tikvx backup status" finds the copy healthy, and beyond the current timestamp.
func (o *offsiteTest) awaitCopy(ctx context.Context, client *tikvx.Client) error {
	ctx, cancel := context.WithTimeout(ctx, backupCatchUp)
	defer cancel()
	now, err := client.Timestamp(ctx)
	if err != nil {
		return err
	}
	for {
		_, err := outputOf(ctx, o.command, "backup", "status", offsiteURL, "--max-age", fmt.Sprint(uint64(now)))
		if err == nil {
			return nil
		}
		if sleep(ctx, 500*time.Millisecond) != nil {
			return errors.Join(o.job.failure(fmt.Sprint("the copy stays below ", now)), err)
		}
	}
}

// restore restores the moment into an empty cluster, and compares the rows and the checksums of the two dumps.
func (o *offsiteTest) restore(ctx context.Context) error {
	pd, stop, err := o.startEmpty(ctx, "offsite-target")
	if err != nil {
		return err
	}
	defer stop()
	var got []byte
	for _, args := range [][]string{
		{"backup", "status", offsiteURL, "--identity", o.identity, "--verify"},
		{"backup", "restore", offsiteURL, "--identity", o.identity, "--at", o.moment, "--yes", "--pd", pd},
		{"dump", "--pd", pd},
	} {
		if got, err = outputOf(ctx, o.command, args...); err != nil {
			return err
		}
	}
	_, got, _ = bytes.Cut(got, []byte("\n"))
	if _, want, _ := bytes.Cut(o.want, []byte("\n")); !bytes.Equal(got, want) {
		return fmt.Errorf("the restored cluster's dump of %d bytes differs from the source's of %d", len(got), len(want))
	}
	return nil
}

// decryptBase reads a base without tikvx, with the program age and gzip. It returns the object's size.
func (o *offsiteTest) decryptBase(ctx context.Context) (int, error) {
	log, err := os.ReadFile(o.job.dir + ".log")
	name := regexp.MustCompile(`\w+/base-\d+\.jsonl\.gz\.age`).Find(log)
	if name == nil || bytes.Contains(log, []byte(s3env.SecretKey)) {
		return 0, cmp.Or(err, o.job.failure("the log names no copied base, or has the secret"))
	}
	object, err := o.askFiler(ctx, http.MethodGet, "/meta/"+string(name))
	if err != nil {
		return 0, err
	}
	var zipped bytes.Buffer
	decrypt := exec.CommandContext(ctx, o.age, "-d", "-i", o.identity)
	decrypt.Stdin, decrypt.Stdout = bytes.NewReader(object), &zipped
	if _, err := timed(decrypt); err != nil {
		return 0, err
	}
	unzip, err := gzip.NewReader(&zipped)
	if err != nil {
		return 0, err
	}
	text, err := io.ReadAll(unzip)
	if rows := bytes.Count(text, []byte(`"key":"bulk/`)); err == nil && (rows != bulkValues || len(object) <= uploadPart) {
		err = fmt.Errorf("the base has %d bytes and %d large values", len(object), rows)
	}
	return len(object), err
}
