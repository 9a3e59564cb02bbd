package main

import (
	"errors"
	"fmt"
	"log"
	"os/exec"
	"sort"
	"strings"
	"syscall"

	v1 "k8s.io/api/core/v1"
	netv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/intstr"
	coreinformers "k8s.io/client-go/informers/core/v1"
	netinformers "k8s.io/client-go/informers/networking/v1"
	"k8s.io/client-go/kubernetes"
	corelisters "k8s.io/client-go/listers/core/v1"
	netlisters "k8s.io/client-go/listers/networking/v1"
	"k8s.io/client-go/tools/cache"
)

// policyChain holds the rules of all policies. It is passed by what is forwarded to pods of this node, so
// not by what the node itself sends, such as the probes of its kubelet.
const policyChain = "KIND-POLICY"

// guard turns the ingress rules of NetworkPolicies into packet filter rules. Egress rules, and ranges with
// exceptions, are not enforced: a policy with them is reported in the log.
type guard struct {
	pods       corelisters.PodLister
	namespaces corelisters.NamespaceLister
	policies   netlisters.NetworkPolicyLister
	written    string
}

// newGuard watches what policies are made of, and wakes the agent when it changes.
func newGuard(stop <-chan struct{}, client kubernetes.Interface, wake func()) (*guard, []cache.InformerSynced, error) {
	byNamespace := func() cache.Indexers { return cache.Indexers{cache.NamespaceIndex: cache.MetaNamespaceIndexFunc} }
	pods := coreinformers.NewPodInformer(client, metav1.NamespaceAll, 0, byNamespace())
	namespaces := coreinformers.NewNamespaceInformer(client, 0, nil)
	policies := netinformers.NewNetworkPolicyInformer(client, metav1.NamespaceAll, 0, byNamespace())
	var synced []cache.InformerSynced
	for _, informer := range []cache.SharedIndexInformer{pods, namespaces, policies} {
		_, err := informer.AddEventHandler(cache.ResourceEventHandlerFuncs{
			AddFunc:    func(any) { wake() },
			UpdateFunc: func(any, any) { wake() },
			DeleteFunc: func(any) { wake() },
		})
		if err != nil {
			return nil, nil, err
		}
		go informer.Run(stop)
		synced = append(synced, informer.HasSynced)
	}
	return &guard{
		pods:       corelisters.NewPodLister(pods.GetIndexer()),
		namespaces: corelisters.NewNamespaceLister(namespaces.GetIndexer()),
		policies:   netlisters.NewNetworkPolicyLister(policies.GetIndexer()),
	}, synced, nil
}

// rules are the lines of the chain: who may reach a pod with a policy, then that nobody else may.
func (g *guard) rules(hostIP string) ([]string, error) {
	pods, err := g.pods.List(labels.Everything())
	if err != nil {
		return nil, err
	}
	policies, err := g.policies.List(labels.Everything())
	if err != nil {
		return nil, err
	}
	lines := []string{"-m conntrack --ctstate ESTABLISHED,RELATED -j RETURN"}
	for _, pod := range pods {
		if pod.Status.HostIP != hostIP || pod.Spec.HostNetwork || pod.Status.PodIP == "" {
			continue
		}
		isolated, allowed := false, map[string]bool{}
		for _, policy := range policies {
			selector, err := metav1.LabelSelectorAsSelector(&policy.Spec.PodSelector)
			if err != nil {
				return nil, err
			}
			if policy.Namespace != pod.Namespace || !selector.Matches(labels.Set(pod.Labels)) || !isForIngress(policy) {
				continue
			}
			isolated = true
			for _, rule := range policy.Spec.Ingress {
				for _, from := range g.sources(policy, rule.From, pods) {
					for _, port := range portsOf(rule.Ports, pod) {
						allowed[strings.Join(strings.Fields(from+" -d "+pod.Status.PodIP+" "+port+" -j RETURN"), " ")] = true
					}
				}
			}
		}
		if !isolated {
			continue
		}
		for line := range allowed {
			lines = append(lines, line)
		}
		sort.Strings(lines[len(lines)-len(allowed):])
		lines = append(lines, "-d "+pod.Status.PodIP+" -j DROP")
	}
	return lines, nil
}

func isForIngress(policy *netv1.NetworkPolicy) bool {
	for _, kind := range policy.Spec.PolicyTypes {
		if kind == netv1.PolicyTypeIngress {
			return true
		}
	}
	return len(policy.Spec.PolicyTypes) == 0
}

// sources are matches on where packets come from; one that is empty matches all.
func (g *guard) sources(policy *netv1.NetworkPolicy, peers []netv1.NetworkPolicyPeer, pods []*v1.Pod) []string {
	if len(peers) == 0 {
		return []string{""}
	}
	var found []string
	for _, peer := range peers {
		if peer.IPBlock != nil {
			if len(peer.IPBlock.Except) > 0 {
				log.Printf("policy %s/%s: a range with exceptions is let in nowhere", policy.Namespace, policy.Name)
				continue
			}
			found = append(found, "-s "+peer.IPBlock.CIDR)
			continue
		}
		for _, pod := range pods {
			if pod.Status.PodIP != "" && !pod.Spec.HostNetwork && g.isPeer(policy, peer, pod) {
				found = append(found, "-s "+pod.Status.PodIP)
			}
		}
	}
	return found
}

func (g *guard) isPeer(policy *netv1.NetworkPolicy, peer netv1.NetworkPolicyPeer, pod *v1.Pod) bool {
	if peer.NamespaceSelector == nil {
		if pod.Namespace != policy.Namespace {
			return false
		}
	} else {
		namespace, err := g.namespaces.Get(pod.Namespace)
		if err != nil || !matches(peer.NamespaceSelector, namespace.Labels) {
			return false
		}
	}
	return peer.PodSelector == nil || matches(peer.PodSelector, pod.Labels)
}

func matches(selector *metav1.LabelSelector, set map[string]string) bool {
	parsed, err := metav1.LabelSelectorAsSelector(selector)
	return err == nil && parsed.Matches(labels.Set(set))
}

// portsOf are matches on where packets go; one that is empty matches all.
func portsOf(ports []netv1.NetworkPolicyPort, pod *v1.Pod) []string {
	if len(ports) == 0 {
		return []string{""}
	}
	var found []string
	for _, port := range ports {
		protocol := v1.ProtocolTCP
		if port.Protocol != nil {
			protocol = *port.Protocol
		}
		match := "-p " + strings.ToLower(string(protocol))
		if port.Port != nil {
			number := numberOf(*port.Port, pod)
			if number == 0 {
				continue
			}
			match += fmt.Sprintf(" --dport %d", number)
			if port.EndPort != nil {
				match += fmt.Sprintf(":%d", *port.EndPort)
			}
		}
		found = append(found, match)
	}
	return found
}

func numberOf(port intstr.IntOrString, pod *v1.Pod) int32 {
	if port.Type == intstr.Int {
		return port.IntVal
	}
	for _, container := range pod.Spec.Containers {
		for _, known := range container.Ports {
			if known.Name == port.StrVal {
				return known.ContainerPort
			}
		}
	}
	return 0
}

// enforce replaces the chain in one step, when its rules are others than before.
func (a *agent) enforce(g *guard) error {
	rules, err := g.rules(a.hostIP.String())
	if err != nil {
		return err
	}
	text := "*filter\n:" + policyChain + " - [0:0]\n"
	for _, rule := range rules {
		text += "-A " + policyChain + " " + rule + "\n"
	}
	text += "COMMIT\n"
	if text == g.written {
		return nil
	}
	restore := exec.Command("/usr/sbin/iptables-restore", "--wait", "5", "--noflush")
	restore.Stdin = strings.NewReader(text)
	restore.SysProcAttr = &syscall.SysProcAttr{Chroot: a.hostRoot}
	restore.Dir = "/"
	if out, err := restore.CombinedOutput(); err != nil {
		return fmt.Errorf("iptables-restore: %w: %s", err, out)
	}
	jump := []string{"FORWARD", "-j", policyChain}
	if a.iptables("filter", append([]string{"-C"}, jump...)...) != nil {
		if err := a.iptables("filter", append([]string{"-I"}, jump...)...); err != nil {
			return errors.Join(err, errors.New("no policy is enforced"))
		}
	}
	g.written = text
	return nil
}
