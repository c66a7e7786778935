package rig

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
)

// Seaweed is a running SeaweedFS. The process's address is that of its S3 service.
type Seaweed struct {
	Process
	// Filer is the address of its own HTTP service for files.
	Filer string
}

// FindSeaweed returns the path of the program weed. Unless that is on PATH, it installs SeaweedFS from conda-forge into
// the repository's folder out.
func FindSeaweed(ctx context.Context, root string) (string, error) {
	if path, err := exec.LookPath("weed"); err == nil {
		return path, nil
	}
	prefix := filepath.Join(root, "out", "seaweedfs")
	path := filepath.Join(prefix, "bin", "weed")
	if _, err := os.Stat(path); err == nil {
		return path, nil
	}
	install := exec.CommandContext(ctx, "micromamba", "create", "-y", "-q", "-p", prefix, "-c", "conda-forge",
		"seaweedfs=4.18")
	if output, err := install.CombinedOutput(); err != nil {
		return "", fmt.Errorf("weed is not on PATH, and micromamba cannot install it: %w\n%s", err, output)
	}
	return path, nil
}

// StartSeaweed starts SeaweedFS with the given credentials, and returns once its S3 service listens. By default
// SeaweedFS listens on the machine's outer address, so every port is set to one on loopback.
func StartSeaweed(ctx context.Context, weed, dir, accessKey, secretKey string) (*Seaweed, error) {
	data, err := makeDir(dir, "data")
	if err != nil {
		return nil, err
	}
	p := &Seaweed{Process: Process{Name: "SeaweedFS", logs: filepath.Join(dir, "weed.log")}}
	args := []string{
		"server", "-dir=" + data, "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false", "-s3",
		"-s3.port.iceberg=0", "-master.volumeSizeLimitMB=256", "-volume.max=32", "-volume.preStopSeconds=0",
		"-filer.localSocket=" + filepath.Join(dir, "filer.sock"), "-s3.localSocket=" + filepath.Join(dir, "s3.sock"),
	}
	for _, service := range []string{"master", "volume", "filer", "s3"} {
		for _, flag := range []string{".port.grpc", ".port"} {
			if p.Address, err = freeAddress(); err != nil { // the last one is that of S3
				return nil, err
			}
			_, port, _ := net.SplitHostPort(p.Address)
			args = append(args, "-"+service+flag+"="+port)
		}
		if service == "filer" {
			p.Filer = p.Address
		}
	}
	p.command = func() *exec.Cmd {
		cmd := exec.Command(weed, args...)
		cmd.Dir = dir
		cmd.Env = []string{
			"AWS_EC2_METADATA_DISABLED=true", "AWS_ACCESS_KEY_ID=" + accessKey, "AWS_SECRET_ACCESS_KEY=" + secretKey,
		}
		return cmd
	}
	if err := p.start(); err != nil {
		return nil, err
	}
	err = await(ctx, "SeaweedFS serves S3", func() (bool, error) {
		if p.Exited() {
			return false, permanentError{fmt.Errorf("it has exited; see %s", p.logs)}
		}
		err := p.checkServing()
		return err == nil, err
	})
	if err != nil {
		p.Kill()
		return nil, err
	}
	return p, nil
}
