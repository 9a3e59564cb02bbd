// Command cert-manager runs cert-manager's controllers for Certificates and CA issuers against the
// cluster of a kubeconfig. It leaves out the other issuers, whose SDKs take long to build.
package main

import (
	"context"
	"log"
	"os"

	"github.com/cert-manager/cert-manager/pkg/controller"
	_ "github.com/cert-manager/cert-manager/pkg/controller/certificaterequests/approver"
	_ "github.com/cert-manager/cert-manager/pkg/controller/certificaterequests/ca"
	_ "github.com/cert-manager/cert-manager/pkg/controller/certificates/issuing"
	_ "github.com/cert-manager/cert-manager/pkg/controller/certificates/keymanager"
	_ "github.com/cert-manager/cert-manager/pkg/controller/certificates/readiness"
	_ "github.com/cert-manager/cert-manager/pkg/controller/certificates/requestmanager"
	_ "github.com/cert-manager/cert-manager/pkg/controller/certificates/trigger"
	_ "github.com/cert-manager/cert-manager/pkg/controller/issuers"
	_ "github.com/cert-manager/cert-manager/pkg/issuer/ca"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func main() {
	if len(os.Args) != 2 {
		log.Fatal("usage: cert-manager KUBECONFIG")
	}
	forever := context.Background()
	options := controller.ContextOptions{Kubeconfig: os.Args[1]}
	factory := must(controller.NewContextFactory(forever, options))
	ended := make(chan error)
	for _, construct := range controller.Known() {
		built := must(construct(factory))
		go func() { ended <- built.Run(1, forever) }()
	}
	// A factory starts only the informers that the controllers have asked for by now.
	shared := must(factory.Build())
	shared.SharedInformerFactory.Start(forever.Done())
	shared.KubeSharedInformerFactory.Start(forever.Done())
	log.Fatal(<-ended)
}
