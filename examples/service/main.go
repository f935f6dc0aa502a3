// Service is a small but complete coordd application that updates account balances over HTTP. Any
// number of instances can run; a lock ensures that only one at a time modifies a given account.
//
//	go run ./cmd/coordd dev           # in another terminal
//	go run ./examples/service
//	curl -X POST 'http://127.0.0.1:8080/accounts/7?amount=10'
package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log"
	"net/http"
	"os"
	"os/signal"
	"strconv"
	"syscall"
	"time"

	"github.com/coordd/coordd/pkg/client"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context) error {
	c, err := client.ConnectFromEnv(ctx)
	if err != nil {
		return err
	}
	defer c.Close() // releases all locks without waiting for the lease to expire

	server := &http.Server{
		Addr:              cmp.Or(os.Getenv("LISTEN"), "127.0.0.1:8080"),
		Handler:           handler(c, newMemory()),
		ReadHeaderTimeout: 5 * time.Second,
	}
	return serve(ctx, server)
}

// serve runs the server until ctx is canceled, then waits for in-flight requests to finish.
func serve(ctx context.Context, server *http.Server) error {
	drained := make(chan struct{})
	stopped := context.AfterFunc(ctx, func() {
		defer close(drained)
		shutdownCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 10*time.Second)
		defer cancel()
		_ = server.Shutdown(shutdownCtx) // makes ListenAndServe return
	})
	defer stopped()
	log.Println("listening on", server.Addr)
	if err := server.ListenAndServe(); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	<-drained // in-flight requests still need their locks
	return nil
}

// handler serves POST /accounts/ID?amount=N.
func handler(c *client.Client, all accounts) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("POST /accounts/{id}", func(w http.ResponseWriter, r *http.Request) {
		amount, err := strconv.Atoi(r.FormValue("amount"))
		if err != nil {
			http.Error(w, "invalid amount: must be an integer", http.StatusBadRequest)
			return
		}
		balance, err := add(r.Context(), c, all, r.PathValue("id"), amount)
		if err != nil {
			status, text := errorResponse(err)
			log.Println(err)
			http.Error(w, text, status)
			return
		}
		fmt.Fprintln(w, balance)
	})
	return mux
}

// add updates a balance while holding the account's lock.
func add(ctx context.Context, c *client.Client, all accounts, id string, amount int) (balance int, err error) {
	written := false
	// Ctx is canceled before another client can acquire the lock.
	err = c.Do(ctx, "accounts/"+id, func(ctx context.Context, l *client.Lock) error {
		if balance, err = all.read(ctx, l, id); err != nil {
			return err
		}
		balance += amount
		err := all.write(ctx, l, id, balance)
		written = err == nil
		return err
	}, client.Wait(5*time.Second))
	if written { // The write passed the fencing check, so a later loss of the lock does not matter.
		return balance, nil
	}
	return 0, err
}

// errorResponse maps an error to an HTTP status and message. The order of the cases matters,
// because an error can match several.
func errorResponse(err error) (status int, text string) {
	var rejected *client.Error // set if the cluster or the client library rejected the request
	switch {
	case errors.Is(err, errLate):
		return http.StatusConflict, "not applied: a newer lock holder has accessed the account"
	case errors.Is(err, client.ErrLockLost), errors.Is(err, client.ErrForced), errors.Is(err, client.ErrSessionExpired):
		// The lock was lost while the write was in flight.
		return http.StatusGatewayTimeout, "outcome unknown: check the account balance"
	case errors.Is(err, client.ErrWaitTimeout), errors.Is(err, client.ErrBusy), errors.Is(err, client.ErrNoLeader),
		errors.Is(err, client.ErrTimeout), errors.Is(err, client.ErrOutcomeUnknown):
		// The lock was not acquired.
		return http.StatusServiceUnavailable, "not applied: retry later"
	case errors.As(err, &rejected) && rejected.Number == http.StatusBadRequest:
		// Number is an HTTP status code.
		return http.StatusBadRequest, "not applied: invalid account ID"
	}
	// Other errors, such as ErrDenied or ErrQuota, require operator action.
	return http.StatusInternalServerError, "not applied: internal error"
}
