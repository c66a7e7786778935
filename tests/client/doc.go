// Package client holds scenario tests of the client on the simulated cluster, one file for each subject.
package client
