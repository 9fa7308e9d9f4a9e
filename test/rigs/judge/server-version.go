// Some tests expect the version of the program under test, which is otherwise that of their source.
package e2e

import (
	"os"

	"go.etcd.io/etcd/version"
)

func init() {
	if judged := os.Getenv("JUDGED_VERSION"); judged != "" {
		version.Version = judged
	}
}
