package browser

import (
	"fmt"
	"strings"
	"testing"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/client"
)

func TestConsoleShowsUsageAgainstQuota(t *testing.T) {
	c := startCluster(t)
	operator := c.operator().Operator()
	set := func(request *coorddv1.QuotaSetRequest) {
		testenv.Must(t, testenv.Poll("quota.set", func() error {
			return operator.Do(t.Context(), "quota.set", "", request, new(coorddv1.QuotaSetReply))
		}))
	}
	set(&coorddv1.QuotaSetRequest{Namespace: "*", Bytes: new(uint64(1 << 20))})
	set(&coorddv1.QuotaSetRequest{Namespace: testenv.Namespace, Holds: new(uint64(10)), Sessions: new(uint64(1))})
	app := c.client(client.WithTTL(testenv.Timeout))
	for i := range 9 {
		_, err := app.Lock(t.Context(), fmt.Sprint("invoice/", i), client.Meta(map[string]string{"k": strings.Repeat("x", 4000)}))
		testenv.Must(t, err)
	}

	b := openAs(t, c.Profile.App, c.Members[0].HTTPURL)
	b.shows("#quota [data-key=bytes][data-level=normal]", "KiB of 1.0 MiB")
	b.shows("#quota [data-key=holds][data-level=near]", "9 of 10")
	b.shows("#quota [data-key=sessions][data-level=full]", "100% of quota")
	b.holds(`document.querySelectorAll('#quota li').length === 3`)

	set(&coorddv1.QuotaSetRequest{Namespace: "*", Reset_: true})
	set(&coorddv1.QuotaSetRequest{Namespace: testenv.Namespace, Reset_: true})
	b.holds(`document.querySelector('#quota').childElementCount === 0`)
}
