package dial

import "google.golang.org/grpc/credentials"

// Credentials adds to transport security what all connections of a client have: [DelayPingReplies], [RewordGoAway], and
// raw system calls on Linux.
func Credentials(security credentials.TransportCredentials) credentials.TransportCredentials {
	return DelayPingReplies(RewordGoAway(rawCalls(security)))
}
