// A rollback does not undo what an attempt has done to an ORM's objects. So a retry could lose or double their writes.

import { isDeepStrictEqual } from "node:util";
import type { Native } from "../branches/driver.js";
import type { Save } from "../branches/fate.js";
import type { BranchGate } from "../branches/gate.js";
import { SAVED_BEFORE } from "../branches/mistakes.js";

/** Notes that the object is saved now. Throws if it still has the changes of a failed attempt. */
export function noteSave(gate: BranchGate, object: object, name: string, values: object, origin?: object): Save {
  const { id, saves } = gate.state;
  const earlier = saves.get(object);
  if (earlier?.attempt === id) return earlier;
  const copy = Object.fromEntries(Object.entries(values).map(([key, value]) => [key, copyOf(value)]));
  if (earlier && earlier.origin === origin && (earlier.stored.size || !isDeepStrictEqual(earlier.values, copy))) {
    throw gate.refusal(`${name}: ${SAVED_BEFORE}`);
  }
  const save = { attempt: id, values: copy, origin, stored: new Set<string>() };
  saves.set(object, save);
  return save;
}

/** Sequelize would skip a save of what it believes to be stored. Call the result when the attempt ends. */
export function markUnstored({ state }: BranchGate): () => void {
  const undos: (() => void)[] = [];
  for (const [instance, { origin, stored }] of state.saves as Map<Native, Save>) {
    for (const field of stored) {
      if (instance.dataValues !== origin || instance.changed(field)) continue;
      const value = instance.getDataValue(field);
      instance.changed(field, true);
      undos.push(() => {
        if (instance.dataValues === origin && instance.getDataValue(field) === value) instance.changed(field, false);
      });
    }
  }
  return () => {
    undos.forEach((undo) => undo());
    // A reload after the save has read what a rollback undoes.
    for (const [instance, save] of state.saves as Map<Native, Save>) {
      if (save.origin && save.attempt === state.id) save.origin = instance.dataValues;
    }
  };
}

function copyOf(value: unknown): unknown {
  try {
    return typeof value === "object" ? structuredClone(value) : value;
  } catch {
    return value; // It contains a function.
  }
}
