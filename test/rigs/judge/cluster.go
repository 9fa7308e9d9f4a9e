// Package integration replaces etcd's package of the same name when `npm run tool -- judge`
// compiles etcd's tests. There, a cluster runs inside the test process. Here, each member is a
// process of the program in JUDGED_SERVER, which has the command line of etcd. So the tests judge
// any server.
//
// Names and signatures are those that the tests use. A test that needs what a process cannot offer,
// such as a look at a server's memory, is skipped.
package integration

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"io/ioutil"
	"math/rand"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"go.etcd.io/etcd/clientv3"
	"go.etcd.io/etcd/etcdserver/api/v3election/v3electionpb"
	"go.etcd.io/etcd/etcdserver/api/v3lock/v3lockpb"
	"go.etcd.io/etcd/etcdserver/api/v3rpc"
	pb "go.etcd.io/etcd/etcdserver/etcdserverpb"
	"go.etcd.io/etcd/pkg/transport"
	"go.etcd.io/etcd/pkg/types"
	"google.golang.org/grpc"
)

const (
	RequestWaitTimeout = 3 * time.Second
	// The election timeout is 300 ms, and some tests wait for a multiple of it. Those of the client
	// assume ticks of 10 ms.
	electionTicks  = 30
	heartbeatTicks = 3
	tickDuration   = 10 * time.Millisecond
	// How long a member may take to start, or a cluster to elect a leader, on a busy machine.
	patience = 30 * time.Second
)

// ClusterConfig has all fields that tests set. Those without a flag are ignored.
type ClusterConfig struct {
	Size                        int
	PeerTLS, ClientTLS          *transport.TLSInfo
	QuotaBackendBytes           int64
	MaxTxnOps, MaxRequestBytes  uint
	SnapshotCount               uint64
	SnapshotCatchUpEntries      uint64
	AuthToken                   string
	AuthTokenTTL                uint
	GRPCKeepAliveMinTime        time.Duration
	GRPCKeepAliveInterval       time.Duration
	GRPCKeepAliveTimeout        time.Duration
	SkipCreatingClient          bool
	ClientMaxCallSendMsgSize    int
	ClientMaxCallRecvMsgSize    int
	UseIP, UseGRPC              bool
	EnableLeaseCheckpoint       bool
	LeaseCheckpointInterval     time.Duration
	LeaseCheckpointPersist      bool
	WatchProgressNotifyInterval time.Duration
	CorruptCheckTime            time.Duration
}

// flags returns the flags that all members have in common.
func (cfg *ClusterConfig) flags() (flags []string) {
	add := func(name string, value interface{}) {
		if text := fmt.Sprint(value); text != "0" && text != "0s" && text != "" && text != "false" {
			flags = append(flags, "--"+name+"="+text)
		}
	}
	add("heartbeat-interval", heartbeatTicks*tickDuration.Milliseconds())
	add("election-timeout", electionTicks*tickDuration.Milliseconds())
	add("max-txn-ops", cfg.MaxTxnOps)
	add("max-request-bytes", cfg.MaxRequestBytes)
	add("snapshot-count", cfg.SnapshotCount)
	add("auth-token", cfg.AuthToken)
	add("auth-token-ttl", cfg.AuthTokenTTL)
	add("experimental-enable-lease-checkpoint", cfg.EnableLeaseCheckpoint)
	add("grpc-keepalive-min-time", cfg.GRPCKeepAliveMinTime)
	add("grpc-keepalive-interval", cfg.GRPCKeepAliveInterval)
	add("grpc-keepalive-timeout", cfg.GRPCKeepAliveTimeout)
	progress := cfg.WatchProgressNotifyInterval
	if progress == 0 {
		// Some tests set the interval inside of the server.
		progress = v3rpc.GetProgressReportInterval()
	}
	add("experimental-watch-progress-notify-interval", progress)
	for prefix, info := range map[string]*transport.TLSInfo{"": cfg.ClientTLS, "peer-": cfg.PeerTLS} {
		if info == nil {
			continue
		}
		add(prefix+"cert-file", info.CertFile)
		add(prefix+"key-file", info.KeyFile)
		add(prefix+"trusted-ca-file", info.TrustedCAFile)
		add(prefix+"client-cert-auth", info.ClientCertAuth)
		add("cipher-suites", cipherNames(info.CipherSuites))
	}
	return append(flags, "--strict-reconfig-check=false")
}

func cipherNames(ids []uint16) string {
	names := []string{}
	for _, id := range ids {
		names = append(names, tls.CipherSuiteName(id))
	}
	return strings.Join(names, ",")
}

func urlOf(address string, info *transport.TLSInfo) string {
	if info == nil {
		return "http://" + address
	}
	return "https://" + address
}

// A member is a server process behind a gate.
type member struct {
	ServerConfig      serverConfig
	DataDir           string
	ElectionTicks     int
	DialOptions       []grpc.DialOption
	QuotaBackendBytes int64
	ClientTLSInfo     *transport.TLSInfo

	cfg     *ClusterConfig
	name    string
	address string
	flags   []string
	process *exec.Cmd
	*gate
	cluster *cluster
	// The gate for the other members; nil in tests without partitions.
	peerGate *gate
	// The ids of the processes whose connections to this member are held.
	separated sync.Map
}

type serverConfig struct{ PeerURLs types.URLs }

// ReqTimeout is the time after which a request fails: etcd's rule.
func (serverConfig) ReqTimeout() time.Duration {
	return 5*time.Second + 2*electionTicks*tickDuration
}

var lastPort int

// freeAddress returns an address whose port no other process uses, because JUDGED_PORTS is below
// the ports that the system selects for connections.
func freeAddress() string {
	if lastPort == 0 {
		lastPort, _ = strconv.Atoi(os.Getenv("JUDGED_PORTS"))
	}
	lastPort++
	return fmt.Sprint("127.0.0.1:", lastPort)
}

// newMember prepares a member that the others reach at peer, or through a gate before it.
func (c *cluster) newMember(peer string, hasPeerGate bool) *member {
	name := fmt.Sprint("m", len(c.Members))
	m := &member{cluster: c, cfg: c.cfg, name: name, address: freeAddress(), ElectionTicks: electionTicks}
	m.gate = openGate(m.address, nil)
	m.ClientTLSInfo = c.cfg.ClientTLS
	advertised := urlOf(peer, c.cfg.PeerTLS)
	if hasPeerGate {
		m.peerGate = openGate(peer, m.separationOf)
		advertised = urlOf(m.peerGate.GRPCAddr(), c.cfg.PeerTLS)
	}
	m.DataDir = filepath.Join(c.folder, name)
	m.QuotaBackendBytes = c.cfg.QuotaBackendBytes
	m.ServerConfig.PeerURLs, _ = types.NewURLs([]string{advertised})
	m.flags = append(c.cfg.flags(), "--name", name, "--data-dir", m.DataDir,
		"--listen-client-urls", urlOf(m.address, c.cfg.ClientTLS), "--advertise-client-urls", m.URL(),
		"--listen-peer-urls", urlOf(peer, c.cfg.PeerTLS), "--initial-advertise-peer-urls", advertised)
	return m
}

func initialCluster(members []*member) string {
	entries := []string{}
	for _, m := range members {
		entries = append(entries, m.name+"="+m.ServerConfig.PeerURLs.String())
	}
	return "--initial-cluster=" + strings.Join(entries, ",")
}

// Launch starts the process. Its output is in a file beside its data.
func (m *member) Launch() error {
	flags := m.flags[:len(m.flags):len(m.flags)]
	if m.QuotaBackendBytes != 0 {
		flags = append(flags, fmt.Sprint("--quota-backend-bytes=", m.QuotaBackendBytes))
	}
	log, err := os.OpenFile(m.DataDir+".log", os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer log.Close()
	m.process = exec.Command(os.Getenv("JUDGED_SERVER"), flags...)
	m.process.Stdout, m.process.Stderr = log, log
	m.process.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return m.process.Start()
}

// Restart returns when the server accepts connections, as that inside a test would.
func (m *member) Restart(testing.TB) error {
	if err := m.Launch(); err != nil {
		return err
	}
	return until("connections to "+m.name, func() bool {
		connection, err := net.Dial("tcp", m.address)
		if err == nil {
			connection.Close()
		}
		return err == nil
	})
}

func (m *member) Stop(testing.TB) {
	if m.process == nil {
		return
	}
	m.process.Process.Signal(syscall.SIGTERM)
	m.process.Wait()
	// Removes the finalizer of the process. While it runs, etcd's tests count it as a leaked goroutine.
	m.process.Process.Release()
	m.process = nil
}

func (m *member) Terminate(t testing.TB) {
	m.Stop(t)
	m.gate.close()
	if m.peerGate != nil {
		m.peerGate.close()
	}
	os.RemoveAll(m.DataDir)
}

func (m *member) Close()       { m.Stop(nil) }
func (m *member) URL() string  { return urlOf(m.GRPCAddr(), m.cfg.ClientTLS) }
func (m *member) ID() types.ID { return types.ID(m.status().Header.MemberId) }

func (m *member) status() *pb.StatusResponse {
	client, err := NewClientV3(m)
	if err != nil {
		panic(err)
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(context.Background(), RequestWaitTimeout)
	defer cancel()
	status, err := client.Status(ctx, m.GRPCAddr())
	if err != nil {
		panic(err)
	}
	return (*pb.StatusResponse)(status)
}

// Metric returns the value of a metric, or an empty text.
func (m *member) Metric(name string) (string, error) {
	client := http.Client{Timeout: RequestWaitTimeout, Transport: &http.Transport{TLSClientConfig: clientTLS(m.cfg.ClientTLS)}}
	defer client.CloseIdleConnections()
	answer, err := client.Get(urlOf(m.address, m.cfg.ClientTLS) + "/metrics")
	if err != nil {
		return "", err
	}
	defer answer.Body.Close()
	text, err := ioutil.ReadAll(answer.Body)
	for _, line := range strings.Split(string(text), "\n") {
		if strings.HasPrefix(line, name+" ") {
			return strings.TrimSpace(line[len(name):]), err
		}
	}
	return "", err
}

func (m *member) isLeader() bool { value, _ := m.Metric("etcd_server_is_leader"); return value == "1" }
func (m *member) hasLeader() bool {
	value, _ := m.Metric("etcd_server_has_leader")
	return value == "1"
}

func (m *member) WaitStarted(t testing.TB) {
	if err := until("a leader known to "+m.name, m.hasLeader); err != nil {
		log, _ := ioutil.ReadFile(m.DataDir + ".log")
		t.Fatalf("%v\n%s", err, log)
	}
}
func (m *member) WaitOK(t testing.TB) { m.WaitStarted(t) }

func (m *member) StopNotify() <-chan struct{} {
	stopped := make(chan struct{})
	close(stopped)
	return stopped
}
func (m *member) ReadyNotify() <-chan struct{} { return m.StopNotify() }

func until(what string, isTrue func() bool) error {
	for end := time.Now().Add(patience); time.Now().Before(end); time.Sleep(20 * time.Millisecond) {
		if isTrue() {
			return nil
		}
	}
	return fmt.Errorf("waited %v for %s", patience, what)
}

// Only these tests have gates between their members. A gate accepts connections for a member that
// is stopped, which no network does.
var withPartitions = regexp.MustCompile("Partition|LeaseFailover|SwitchSetEndpoints")

func (m *member) InjectPartition(t testing.TB, others ...*member) {
	if m.peerGate == nil {
		t.Fatal("add this test to withPartitions")
	}
	m.separate(others, true)
}
func (m *member) RecoverPartition(_ testing.TB, others ...*member) { m.separate(others, false) }

func (m *member) separate(others []*member, isSeparated bool) {
	for _, other := range others {
		if other != m {
			m.separated.Store(other.process.Process.Pid, isSeparated)
			other.separated.Store(m.process.Process.Pid, isSeparated)
		}
	}
}

// Pause separates a member from all others. In a test without partitions, it pauses the process.
func (m *member) Pause()  { m.pause(true, syscall.SIGSTOP) }
func (m *member) Resume() { m.pause(false, syscall.SIGCONT) }

func (m *member) pause(isPaused bool, signal syscall.Signal) {
	if m.peerGate == nil {
		m.process.Process.Signal(signal)
	} else {
		m.separate(m.cluster.Members, isPaused)
	}
}

// separationOf returns a function that reports whether a connection comes from the other side of a
// partition. Its process is looked up once, at the first partition, because that is slow.
func (m *member) separationOf(connection net.Conn) func() bool {
	var once sync.Once
	owner := 0
	return func() (isHeld bool) {
		m.separated.Range(func(pid, isSeparated interface{}) bool {
			once.Do(func() { owner = m.cluster.ownerOf(remoteSocket(connection)) })
			isHeld = pid == owner && isSeparated.(bool)
			return !isHeld
		})
		return isHeld
	}
}

// ownerOf returns the id of the process that has a socket, or 0.
func (c *cluster) ownerOf(socket string) int {
	for _, m := range c.Members {
		command := m.process
		if command == nil || command.Process == nil {
			continue
		}
		files, _ := filepath.Glob(fmt.Sprint("/proc/", command.Process.Pid, "/fd/*"))
		for _, file := range files {
			if target, _ := os.Readlink(file); target == socket {
				return command.Process.Pid
			}
		}
	}
	return 0
}

// remoteSocket returns the name that Linux has for the other end of a local connection.
func remoteSocket(connection net.Conn) string {
	port := func(address net.Addr) string { return fmt.Sprintf(":%04X", address.(*net.TCPAddr).Port) }
	from, to := port(connection.RemoteAddr()), port(connection.LocalAddr())
	table, _ := ioutil.ReadFile("/proc/net/tcp")
	for _, line := range strings.Split(string(table), "\n") {
		fields := strings.Fields(line)
		if len(fields) > 9 && strings.HasSuffix(fields[1], from) && strings.HasSuffix(fields[2], to) {
			return "socket:[" + fields[9] + "]"
		}
	}
	return "closed"
}

// A gate stands between a member and its clients. Tests cut and hold connections there.
type gate struct {
	listener    net.Listener
	mu          sync.Mutex
	connections map[net.Conn]bool
	isPaused    bool
	isBlackhole bool
	// Whether the bytes of a connection have to wait. It can be nil.
	holds func(net.Conn) func() bool
}

func openGate(target string, holds func(net.Conn) func() bool) *gate {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		panic(err)
	}
	g := &gate{listener: listener, connections: map[net.Conn]bool{}, holds: holds}
	go func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			go g.connect(client, target)
		}
	}()
	return g
}

func (g *gate) connect(client net.Conn, target string) {
	defer client.Close()
	for g.is(&g.isPaused) {
		time.Sleep(10 * time.Millisecond)
	}
	server, err := net.Dial("tcp", target)
	if err != nil {
		return
	}
	defer server.Close()
	g.mu.Lock()
	g.connections[client], g.connections[server] = true, true
	g.mu.Unlock()
	isHeld := func() bool { return false }
	if g.holds != nil {
		isHeld = g.holds(client)
	}
	ended := make(chan bool, 2)
	go func() { g.forward(server, client, isHeld); ended <- true }()
	go func() { g.forward(client, server, isHeld); ended <- true }()
	<-ended
	g.mu.Lock()
	delete(g.connections, client)
	delete(g.connections, server)
	g.mu.Unlock()
}

func (g *gate) forward(to io.Writer, from io.Reader, isHeld func() bool) {
	buffer := make([]byte, 64*1024)
	for {
		length, err := from.Read(buffer)
		for isHeld() {
			time.Sleep(20 * time.Millisecond)
		}
		if err == nil && !g.is(&g.isBlackhole) {
			_, err = to.Write(buffer[:length])
		}
		if err != nil {
			return
		}
	}
}

func (g *gate) is(flag *bool) bool         { g.mu.Lock(); defer g.mu.Unlock(); return *flag }
func (g *gate) set(flag *bool, value bool) { g.mu.Lock(); defer g.mu.Unlock(); *flag = value }

func (g *gate) GRPCAddr() string    { return g.listener.Addr().String() }
func (g *gate) PauseConnections()   { g.set(&g.isPaused, true) }
func (g *gate) UnpauseConnections() { g.set(&g.isPaused, false) }
func (g *gate) Blackhole()          { g.set(&g.isBlackhole, true) }
func (g *gate) Unblackhole()        { g.set(&g.isBlackhole, false) }
func (g *gate) close()              { g.listener.Close(); g.UnpauseConnections(); g.DropConnections() }

func (g *gate) DropConnections() {
	g.mu.Lock()
	defer g.mu.Unlock()
	for connection := range g.connections {
		connection.Close()
	}
}

type cluster struct {
	Members []*member
	folder  string
	cfg     *ClusterConfig
}

// ClusterV3 is a cluster with a client for each member.
type ClusterV3 struct {
	*cluster
	mu      sync.Mutex
	clients []*clientv3.Client
}

func NewClusterByConfig(t testing.TB, cfg *ClusterConfig) *cluster {
	folder, err := ioutil.TempDir("", "judge")
	if err != nil {
		t.Fatal(err)
	}
	c := &cluster{folder: folder, cfg: cfg}
	for i := 0; i < cfg.Size; i++ {
		c.Members = append(c.Members, c.newMember(freeAddress(), t != nil && withPartitions.MatchString(t.Name())))
	}
	return c
}

func (c *cluster) Launch(t testing.TB) {
	for _, m := range c.Members {
		m.flags = append(m.flags, initialCluster(c.Members))
		if err := m.Launch(); err != nil {
			t.Fatal(err)
		}
	}
	for _, m := range c.Members {
		m.WaitStarted(t)
	}
}

func NewClusterV3(t testing.TB, cfg *ClusterConfig) *ClusterV3 {
	clus := &ClusterV3{cluster: NewClusterByConfig(t, cfg)}
	clus.Launch(t)
	if cfg.SkipCreatingClient {
		return clus
	}
	for _, m := range clus.Members {
		client, err := NewClientV3(m)
		if err != nil {
			t.Fatal(err)
		}
		clus.clients = append(clus.clients, client)
	}
	return clus
}

// MustNewMember prepares the process of a member that was added.
func (c *ClusterV3) MustNewMember(_ testing.TB, added *clientv3.MemberAddResponse) *member {
	m := c.newMember(strings.TrimPrefix(added.Member.PeerURLs[0], "http://"), false)
	m.flags = append(m.flags, "--initial-cluster-state=existing", initialCluster(append([]*member{m}, c.Members...)))
	return m
}

func (c *ClusterV3) AddAndLaunchLearnerMember(t testing.TB) {
	added, err := c.Client(0).MemberAddAsLearner(context.Background(), []string{"http://" + freeAddress()})
	if err != nil {
		t.Fatal(err)
	}
	m := c.MustNewMember(t, added)
	c.Members = append(c.Members, m)
	if err := m.Launch(); err != nil {
		t.Fatal(err)
	}
	m.WaitStarted(t)
}

func (c *ClusterV3) GetLearnerMembers() (learners []*pb.Member, err error) {
	list, err := c.Client(0).MemberList(context.Background())
	if err != nil {
		return nil, err
	}
	for _, one := range list.Members {
		if one.IsLearner {
			learners = append(learners, one)
		}
	}
	return learners, nil
}

func (c *ClusterV3) Terminate(t testing.TB) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, client := range c.clients {
		if client != nil {
			client.Close()
		}
	}
	// Held connections would outlast the test, and etcd waits for them when it stops.
	for _, m := range c.Members {
		m.separated.Range(func(pid, _ interface{}) bool { m.separated.Delete(pid); return true })
	}
	for _, m := range c.Members {
		m.Terminate(t)
	}
	os.RemoveAll(c.folder)
}

func (c *ClusterV3) Client(i int) *clientv3.Client { return c.clients[i] }
func (c *ClusterV3) RandClient() *clientv3.Client  { return c.clients[rand.Intn(len(c.clients))] }

// TakeClient leaves it to the test to close a client.
func (c *ClusterV3) TakeClient(i int) { c.mu.Lock(); defer c.mu.Unlock(); c.clients[i] = nil }

func (c *cluster) WaitLeader(t testing.TB) int { return c.waitLeader(t, c.Members) }

// waitLeader returns the leader's number, when all running members of a list know a leader.
func (c *cluster) waitLeader(t testing.TB, members []*member) int {
	leader := -1
	err := until("a leader", func() bool {
		leader = -1
		for i, m := range c.Members {
			if !contains(members, m) || m.process == nil {
				continue
			}
			if !m.hasLeader() {
				return false
			}
			if m.isLeader() {
				leader = i
			}
		}
		return leader >= 0
	})
	if err != nil {
		t.Fatal(err)
	}
	return leader
}

func contains(members []*member, one *member) bool {
	for _, m := range members {
		if m == one {
			return true
		}
	}
	return false
}

func NewClientV3(m *member) (*clientv3.Client, error) {
	return clientv3.New(clientv3.Config{
		Endpoints:          []string{m.GRPCAddr()},
		DialTimeout:        5 * time.Second,
		DialOptions:        append([]grpc.DialOption{grpc.WithBlock()}, m.DialOptions...),
		TLS:                clientTLS(m.ClientTLSInfo),
		MaxCallSendMsgSize: m.cfg.ClientMaxCallSendMsgSize,
		MaxCallRecvMsgSize: m.cfg.ClientMaxCallRecvMsgSize,
	})
}

// WaitClientV3 waits until a request of a client succeeds.
func WaitClientV3(t testing.TB, kv clientv3.KV) {
	err := until("an answer", func() bool {
		ctx, cancel := context.WithTimeout(context.Background(), RequestWaitTimeout)
		defer cancel()
		_, err := kv.Get(ctx, "/")
		return err == nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

type grpcAPI struct {
	Cluster     pb.ClusterClient
	KV          pb.KVClient
	Lease       pb.LeaseClient
	Watch       pb.WatchClient
	Maintenance pb.MaintenanceClient
	Auth        pb.AuthClient
	Lock        v3lockpb.LockClient
	Election    v3electionpb.ElectionClient
}

const defaultTokenJWT = "jwt,pub-key=./fixtures/server.crt,priv-key=./fixtures/server.key.insecure,sign-method=RS256,ttl=1s"

var (
	testTLSInfo          = fixture("fixtures", "server")
	testTLSInfoIP        = fixture("fixtures", "server-ip")
	testTLSInfoExpired   = fixture("fixtures-expired", "server")
	testTLSInfoExpiredIP = fixture("fixtures-expired", "server-ip")
)

// fixture returns the paths of a certificate, with the names that the files of the tests have.
func fixture(folder, name string) transport.TLSInfo {
	path := filepath.Join(folder, name)
	authority := filepath.Join(folder, "ca.crt")
	return transport.TLSInfo{CertFile: path + ".crt", KeyFile: path + ".key.insecure", TrustedCAFile: authority, ClientCertAuth: true}
}

func copyTLSFiles(from transport.TLSInfo, folder string) (transport.TLSInfo, error) {
	to := fixture(folder, "copy")
	for source, target := range map[string]string{from.CertFile: to.CertFile, from.KeyFile: to.KeyFile, from.TrustedCAFile: to.TrustedCAFile} {
		content, err := ioutil.ReadFile(source)
		if err == nil {
			err = ioutil.WriteFile(target, content, 0o600)
		}
		if err != nil {
			return to, err
		}
	}
	return to, nil
}

func clientTLS(info *transport.TLSInfo) *tls.Config {
	if info == nil {
		return nil
	}
	config, err := info.ClientConfig()
	if err != nil {
		panic(err)
	}
	return config
}
