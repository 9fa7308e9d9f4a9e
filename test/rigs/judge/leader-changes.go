// A test of our own, which `npm run tool -- judge` compiles together with those of etcd.
package integration

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"go.etcd.io/etcd/clientv3"
	"go.etcd.io/etcd/mvcc/mvccpb"
)

const leaderChanges = 100

// Each put writes a new key. So the keys of the store at the end are the events that every watch
// must have reported, also those of puts whose answers were lost.
func TestWatchOverLeaderChanges(t *testing.T) {
	clus := NewClusterV3(t, &ClusterConfig{Size: 3})
	defer clus.Terminate(t)
	anywhere, err := NewClientV3(clus.Members[0])
	if err != nil {
		t.Fatal(err)
	}
	defer anywhere.Close()
	anywhere.SetEndpoints(clus.Members[0].GRPCAddr(), clus.Members[1].GRPCAddr(), clus.Members[2].GRPCAddr())
	watches := []clientv3.WatchChan{}
	for _, client := range append([]*clientv3.Client{anywhere}, clus.clients...) {
		watches = append(watches, client.Watch(client.Ctx(), "key/", clientv3.WithPrefix(), clientv3.WithRev(1)))
	}
	stopPuts := startPuts(clus.clients)
	for change := 0; change < leaderChanges; change++ {
		changeLeader(t, clus, change)
		putThroughLeader(t, clus, fmt.Sprint("key/leader/", change))
	}
	acknowledged := stopPuts()
	byRevision := clientv3.WithSort(clientv3.SortByModRevision, clientv3.SortAscend)
	stored, err := anywhere.Get(context.Background(), "key/", clientv3.WithPrefix(), byRevision)
	if err != nil {
		t.Fatal(err)
	}
	for _, kv := range stored.Kvs {
		acknowledged.Delete(fmt.Sprint(string(kv.Key), " at ", kv.ModRevision))
	}
	acknowledged.Range(func(put, _ interface{}) bool {
		t.Errorf("an acknowledged put is lost: %v", put)
		return false
	})
	for _, watch := range watches {
		expectEvents(t, watch, stored.Kvs)
	}
	fmt.Printf("result: %d changes of the leader; %d watches reported each of %d events once, in order\n",
		leaderChanges, len(watches), len(stored.Kvs))
}

// startPuts writes through each client. The returned function ends that, and returns the successes.
func startPuts(clients []*clientv3.Client) func() *sync.Map {
	running, stop := context.WithCancel(context.Background())
	var writers sync.WaitGroup
	var acknowledged sync.Map
	for writer, client := range clients {
		writers.Add(1)
		go func(writer int, client *clientv3.Client) {
			defer writers.Done()
			for count := 0; running.Err() == nil; count++ {
				key := fmt.Sprint("key/", writer, "/", count)
				if answer, err := client.Put(running, key, ""); err == nil {
					acknowledged.Store(fmt.Sprint(key, " at ", answer.Header.Revision), true)
				}
				time.Sleep(10 * time.Millisecond)
			}
		}(writer, client)
	}
	return func() *sync.Map { stop(); writers.Wait(); return &acknowledged }
}

// withLeader repeats a request to the leader until it succeeds. A new client has no delay from
// earlier attempts to connect.
func withLeader(t *testing.T, clus *ClusterV3, request func(context.Context, *clientv3.Client, int) error) {
	err := until("an answer of the leader", func() bool {
		leader := clus.WaitLeader(t)
		client, err := NewClientV3(clus.Members[leader])
		if err != nil {
			return false
		}
		defer client.Close()
		ctx, cancel := context.WithTimeout(context.Background(), RequestWaitTimeout)
		defer cancel()
		return request(ctx, client, leader) == nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

// putThroughLeader makes sure that there is an event between two changes of the leader.
func putThroughLeader(t *testing.T, clus *ClusterV3, prefix string) {
	attempt := 0
	withLeader(t, clus, func(ctx context.Context, client *clientv3.Client, _ int) error {
		attempt++
		_, err := client.Put(ctx, fmt.Sprint(prefix, "/", attempt), "")
		return err
	})
}

// changeLeader returns when another member has led. Of four changes, one is caused by a crash, one
// by a pause, and two by a request.
func changeLeader(t *testing.T, clus *ClusterV3, change int) {
	at := clus.WaitLeader(t)
	leader, others := clus.Members[at], []*member{clus.Members[(at+1)%3], clus.Members[(at+2)%3]}
	switch change % 4 {
	case 0:
		leader.process.Process.Kill()
		leader.Stop(t)
		clus.waitLeader(t, others)
		if err := leader.Restart(t); err != nil {
			t.Fatal(err)
		}
	case 2:
		leader.Pause()
		defer leader.Resume()
		clus.waitLeader(t, others)
	default:
		withLeader(t, clus, func(ctx context.Context, client *clientv3.Client, at int) error {
			_, err := client.MoveLeader(ctx, uint64(clus.Members[(at+1)%3].ID()))
			return err
		})
	}
}

func expectEvents(t *testing.T, watch clientv3.WatchChan, expected []*mvccpb.KeyValue) {
	for len(expected) > 0 {
		select {
		case answer, isOpen := <-watch:
			if !isOpen || answer.Err() != nil {
				t.Fatalf("a watch has ended before %v: %v", expected[0], answer.Err())
			}
			for _, event := range answer.Events {
				if len(expected) == 0 {
					// A put that was canceled at the end.
					return
				}
				if event.Kv.String() != expected[0].String() {
					t.Fatalf("a watch reported %v in place of %v", event.Kv, expected[0])
				}
				expected = expected[1:]
			}
		case <-time.After(patience):
			t.Fatalf("a watch has not reported %v", expected[0])
		}
	}
}
