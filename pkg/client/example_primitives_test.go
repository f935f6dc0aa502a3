package client_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"sync"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/pkg/client"
)

func ExampleClient_RLock() {
	ctx := context.Background()
	a, b := connect(ctx), connect(ctx)
	defer a.Close()
	defer b.Close()

	one, err := a.RLock(ctx, "catalogue")
	if err != nil {
		log.Fatal(err)
	}
	two, err := b.TryRLock(ctx, "catalogue") // readers share the lock
	if err != nil {
		log.Fatal(err)
	}
	_, err = b.TryLock(ctx, "catalogue") // writers are excluded
	var locked *client.LockedError
	fmt.Println(one.Fence() != two.Fence(), errors.As(err, &locked))
	// Output: true true
}

func ExampleClient_LockAll() {
	ctx := context.Background()
	c := connect(ctx)
	defer c.Close()

	both, err := c.LockAll(ctx, "account/1", "account/2") // any order is deadlock-free
	if err != nil {
		log.Fatal(err)
	}
	defer both.Unlock(context.WithoutCancel(ctx))
	fmt.Println(both.Names(), both.Fence("account/1") > 0, both.Fence("account/2") > 0, both.Context().Err())
	// Output: [account/1 account/2] true true <nil>
}

func ExampleReentrant() {
	ctx := context.Background()
	c := connect(ctx)
	defer c.Close()

	err := c.Do(ctx, "tree", func(ctx context.Context, outer *client.Lock) error {
		// ctx derives from the lock, so a Reentrant call with it reenters the lock.
		return c.Do(ctx, "tree", func(_ context.Context, inner *client.Lock) error {
			fmt.Println("same hold:", inner.Fence() == outer.Fence())
			return nil
		}, client.Reentrant())
	})
	fmt.Println(err)
	// Output:
	// same hold: true
	// <nil>
}

func ExampleMaxHold() {
	ctx := context.Background()
	c := connect(ctx)
	defer c.Close()

	l, err := c.Lock(ctx, "slot", client.MaxHold(time.Second), client.Delay(0))
	if err != nil {
		log.Fatal(err)
	}
	<-l.Context().Done()
	fmt.Println(context.Cause(l.Context()))
	// Output: lock was lost
}

func ExampleClient_Semaphore() {
	ctx := context.Background()
	c := connect(ctx)
	defer c.Close()

	pool := c.Semaphore("connections", 5)
	l, err := pool.Acquire(ctx, 3)
	if err != nil {
		log.Fatal(err)
	}
	defer l.Unlock(context.WithoutCancel(ctx))
	_, err = pool.TryAcquire(ctx, 3)
	var locked *client.LockedError
	fmt.Println("three more:", errors.As(err, &locked))
	// Output: three more: true
}

func ExampleElection_Campaign() {
	ctx := context.Background()
	c := connect(ctx)
	defer c.Close()

	lead, err := c.Election("reports").Campaign(ctx, []byte("10.0.0.7:8080"))
	if err != nil {
		log.Fatal(err)
	}
	defer lead.Resign(context.WithoutCancel(ctx))
	if err := lead.Proclaim(ctx, []byte("10.0.0.7:9090")); err != nil {
		log.Fatal(err)
	}
	now, err := c.Election("reports").Leader(ctx)
	fmt.Println(string(now.Value), now.Fence == lead.Fence(), err)
	// Output: 10.0.0.7:9090 true <nil>
}

func ExampleElection_Run() {
	ctx := context.Background()
	c := connect(ctx)
	defer c.Close()
	compact := func(ctx context.Context, fence uint64) error {
		fmt.Println("compacting with a fencing token:", fence > 0)
		return nil
	}

	err := c.Election("compactor").Run(ctx, []byte("10.0.0.7:8080"), func(ctx context.Context, l *client.Leadership) error {
		return compact(ctx, l.Fence()) // must return when ctx is canceled
	})
	fmt.Println(err)
	// Output:
	// compacting with a fencing token: true
	// <nil>
}

func ExampleElection_Observe() {
	ctx := context.Background()
	a, b := connect(ctx), connect(ctx)
	defer a.Close()
	defer b.Close()

	for l, err := range b.Election("observed").Observe(ctx) {
		if err != nil {
			log.Fatal(err)
		}
		if l.Fence != 0 {
			fmt.Println("the leader is at", string(l.Value))
			break
		}
		fmt.Println("no leader")
		if _, err := a.Election("observed").Campaign(ctx, []byte("a")); err != nil {
			log.Fatal(err)
		}
	}
	// Output:
	// no leader
	// the leader is at a
}

func ExampleLeadership_HandOver() {
	ctx := context.Background()
	a, b := connect(ctx), connect(ctx)
	defer a.Close()
	defer b.Close()

	lead, err := a.Election("handed-over").Campaign(ctx, nil)
	if err != nil {
		log.Fatal(err)
	}
	next := make(chan *client.Leadership)
	go func() {
		l, err := b.Election("handed-over").Campaign(ctx, nil)
		if err != nil {
			log.Fatal(err)
		}
		next <- l
	}()
	for {
		info, err := a.LockInfo(ctx, "handed-over")
		if err != nil {
			log.Fatal(err)
		}
		if len(info.Queue) > 0 {
			if err := lead.HandOver(ctx, info.Queue[0].Session); err != nil {
				log.Fatal(err)
			}
			break
		}
	}
	fmt.Println("newer fence:", (<-next).Fence() > lead.Fence())
	// Output: newer fence: true
}

func ExampleClient_Barrier() {
	ctx := context.Background()
	var wg sync.WaitGroup
	for range 3 {
		wg.Go(func() {
			c := connect(ctx)
			defer c.Close()
			if err := c.Barrier("start", 3).Wait(ctx); err != nil {
				log.Fatal(err)
			}
		})
	}
	wg.Wait()
	fmt.Println("all three arrived")
	// Output: all three arrived
}

func ExampleClient_Latch() {
	ctx := context.Background()
	c := connect(ctx)
	defer c.Close()

	l := c.Latch("migrated")
	if err := l.Set(ctx, 2); err != nil {
		log.Fatal(err)
	}
	for range 2 {
		if err := l.CountDown(ctx, 1); err != nil {
			log.Fatal(err)
		}
	}
	fmt.Println(l.Wait(ctx))
	// Output: <nil>
}

func ExampleClient_RWLocker() {
	ctx := context.Background()
	c := connect(ctx)
	defer c.Close()

	var mu *client.RWLocker = c.RWLocker("settings")
	mu.RLock()
	fmt.Println("write lock while read-locked:", mu.TryLock())
	mu.RUnlock()
	mu.Lock()
	defer mu.Unlock()
	fmt.Println("read lock while write-locked:", mu.TryRLock())
	// Output:
	// write lock while read-locked: false
	// read lock while write-locked: false
}

func ExampleClient_Watch() {
	ctx := context.Background()
	c := connect(ctx)
	defer c.Close()

	done := make(chan struct{})
	defer func() { <-done }()
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	go func() { // lock and unlock repeatedly until the watcher sees it
		defer close(done)
		for ctx.Err() == nil {
			_ = c.Do(ctx, "watched", func(context.Context, *client.Lock) error { return nil })
		}
	}()
	for t, err := range c.Watch(ctx, "watched") {
		if err != nil {
			log.Fatal(err)
		}
		if t.Kind == client.TransitionGranted {
			fmt.Println("granted", t.Lock, t.Fence > 0)
			cancel()
			break
		}
	}
	// Output: granted watched true
}

func ExampleClient_Why() {
	ctx := context.Background()
	c := connect(ctx)
	defer c.Close()

	if err := c.Do(ctx, "asked-about", func(context.Context, *client.Lock) error { return nil }); err != nil {
		log.Fatal(err)
	}
	h, err := c.Why(ctx, "asked-about")
	if err != nil {
		log.Fatal(err)
	}
	for _, t := range h.Timeline {
		fmt.Println(t.Number, t.Kind)
	}
	fmt.Println(h.Lock.State)
	// Output:
	// 1 GRANTED
	// 2 RELEASED
	// FREE
}

func ExampleClient_ListLocks() {
	ctx := context.Background()
	c := connect(ctx, client.WithOwner("lister"))
	defer c.Close()

	set, err := c.LockAll(ctx, "listed/2", "listed/1")
	if err != nil {
		log.Fatal(err)
	}
	defer set.Unlock(context.WithoutCancel(ctx))
	for l, err := range c.ListLocks(ctx, "listed/") {
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(l.Name, l.State, l.Holders[0].Owner)
	}
	for s, err := range c.ListSessions(ctx, "lister") {
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(s.Owner, s.Holds)
	}
	// Output:
	// listed/1 HELD lister
	// listed/2 HELD lister
	// lister 2
}

func ExampleOperator() {
	ctx := context.Background()
	c := connect(ctx)
	defer c.Close()

	l, err := c.Lock(ctx, "reports/nightly") // suppose that this holder hangs
	if err != nil {
		log.Fatal(err)
	}
	now, err := c.LockInfo(ctx, "reports/nightly")
	if err != nil {
		log.Fatal(err)
	}
	_, err = c.Operator().ForceRelease(ctx, now.Name, &coorddv1.LockForceReleaseRequest{Fence: now.Holders[0].Fence, Reason: "the report hangs"})
	if err != nil {
		log.Fatal(err)
	}
	<-l.Context().Done()
	fmt.Println(errors.Is(context.Cause(l.Context()), client.ErrForced))
	// Output: true
}
