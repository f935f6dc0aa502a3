package gateway_test

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"

	"github.com/coordd/coordd/internal/gateway"
	"github.com/coordd/coordd/internal/test/testenv"
)

// The bodies together exceed the node's memory for them, so each request must return its part.
func TestLargeBodiesAreServedInTurn(t *testing.T) {
	t.Parallel()
	r := readyNode(t)
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	body := `{"namespace":"b","ttl":"1h","wait":"1h",` + strings.Repeat(" ", 200<<10) + `"shared":true}`
	var wg sync.WaitGroup
	slots := make(chan struct{}, 40)
	for i := range 450 {
		wg.Go(func() {
			slots <- struct{}{}
			defer func() { <-slots }()
			err := testenv.Poll("a large request", func() error {
				var reader io.Reader = strings.NewReader(body)
				if i%2 == 0 {
					reader = io.MultiReader(reader) // chunked
				}
				response, err := client.Post("http://"+r.Config().HTTPListen+gateway.Base+"/locks/x", "application/json", reader)
				if err != nil {
					return err
				}
				defer response.Body.Close()
				if response.StatusCode != http.StatusOK {
					return fmt.Errorf("POST returned %s, want 200", response.Status)
				}
				return nil
			})
			if err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
}
