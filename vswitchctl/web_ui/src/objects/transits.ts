/** A router with `through_host` has a transit network to its host, whose addresses no client uses. */

import { computed } from "@preact/signals";
import { networks } from "../state/inventory";
import { idOf } from "./nodes";

type InNetwork = { topology: string; network: string };

const transits = computed(() => new Set(networks.data.value?.filter(({ implied }) => implied).map(idOf)));

export const isInTransit = ({ topology, network }: InNetwork) => transits.value.has(`${topology}/${network}`);

export const withoutTransits = <Row extends InNetwork>(rows?: Row[]) =>
  rows?.filter((row) => !isInTransit(row));
