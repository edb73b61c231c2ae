// Conversions between plain objects and protobuf messages. Every request is validated here.

import { create, type DescField, type DescMessage, type Message, ScalarType, toBinary } from "@bufbuild/protobuf";
import { inspect } from "node:util";
import { isText } from "../codecs.js";
import { SynodError } from "../errors.js";

/** A whole number. Use a `bigint` from 2⁵³ on: a `number` that large is rejected, because it has lost digits. */
export type Integer = number | bigint;

/** Bytes, or a string that stands for its UTF-8. */
export type Bytes = Uint8Array | string;

/** The fields of a message, all optional. */
export type Init<T> = T extends bigint
  ? Integer
  : T extends Uint8Array
    ? Bytes
    : T extends readonly (infer E)[]
      ? readonly Init<E>[]
      : T extends Message
        ? { [K in keyof T as Exclude<K, `$${string}`>]?: Init<T[K]> | undefined }
        : T extends { case: string; value: infer V }
          ? { case: T["case"]; value: Init<V> }
          : T;

/** A message without the properties of the protobuf runtime. */
export type Plain<T> = T extends Uint8Array
  ? T
  : T extends readonly (infer E)[]
    ? Plain<E>[]
    : T extends object
      ? { [K in keyof T as Exclude<K, `$${string}`>]: Plain<T[K]> }
      : T;

type Variant<V> = V extends { case: string; value: infer F } ? { type: V["case"] } & Plain<F> : never;

/** An event as a union that `type` discriminates. */
export type Flat<E extends { event: unknown }> = Plain<Omit<E, "event">> & Variant<E["event"]>;

type Fields = Record<string, unknown>;

const UNSIGNED_32 = [0n, 2n ** 32n - 1n] as const;
const UNSIGNED_64 = [0n, 2n ** 64n - 1n] as const;
const SIGNED_64 = [-(2n ** 63n), 2n ** 63n - 1n] as const;

/** The error for an argument. Strings can be secret or large, so it shows only their start. */
export function invalid(name: string, value: unknown, allowed: string): SynodError {
  const shown = inspect(value, { depth: 0, maxStringLength: 40, maxArrayLength: 3, breakLength: Infinity });
  return new SynodError("INVALID", `${name} is ${shown}: use ${allowed}`);
}

/** Returns a whole number within limits, or throws. */
export function bounded(name: string, value: number, min: number, max = 86_400_000): number {
  if (Number.isInteger(value) && value >= min && value <= max) return value;
  throw invalid(name, value, `a whole number from ${min} to ${max}`);
}

/** Converts a count or size, and never rounds. */
export function count(value: bigint): number {
  if (value <= Number.MAX_SAFE_INTEGER) return Number(value);
  throw new SynodError("INTERNAL", `the count ${value} is too large for a number`);
}

/** Converts a message whose fields are all counts. */
export function counts<T extends Message>(message: T): { [K in keyof Plain<T>]: number } {
  const fields = Object.entries(plain(message) as Record<string, Integer>);
  return Object.fromEntries(fields.map(([name, value]) => [name, count(BigInt(value))])) as never;
}

/** Returns a field that the server always sets. */
export function present<T>(field: T | undefined): T {
  if (field === undefined) throw new SynodError("INTERNAL", "a response of the server is incomplete");
  return field;
}

export function plain<T>(value: T): Plain<T> {
  if (Array.isArray(value)) return value.map(plain) as never;
  if (typeof value !== "object" || value === null || value instanceof Uint8Array) return value as never;
  const fields = Object.entries(value).filter(([name]) => !name.startsWith("$"));
  return Object.fromEntries(fields.map(([name, field]) => [name, plain(field as unknown)])) as never;
}

/** Returns `undefined` for an event of a later version of the server. */
export function flat<E extends { event: { case: string | undefined; value?: object } }>(
  message: E,
): Flat<E> | undefined {
  const { event, ...rest } = message;
  return event.case === undefined ? undefined : (plain({ type: event.case, ...rest, ...event.value }) as never);
}

/** `WORK_QUEUE` becomes `workQueue`. */
export function camelCase(name: string): string {
  return name.toLowerCase().replace(/_(.)/g, (_, letter: string) => letter.toUpperCase());
}

/** Options as a program writes them: with the names of enum values, and without defaults. */
export function readable(schema: DescMessage, message: Message): Fields {
  const number = (value: unknown): unknown =>
    typeof value === "bigint" && value <= Number.MAX_SAFE_INTEGER ? Number(value) : value;
  const result: Fields = {};
  for (const field of schema.fields) {
    const value = (message as unknown as Fields)[field.localName];
    if (!value || (Array.isArray(value) && value.length === 0)) continue;
    if (field.fieldKind === "message") result[field.localName] = readable(field.message, value as Message);
    else if (field.enum) result[field.localName] = camelCase(field.enum.value[value as number]?.localName ?? "unknown");
    else result[field.localName] = Array.isArray(value) ? value.map(number) : number(value);
  }
  return result;
}

/** Encodes a request. Throws `INVALID` with the name of a field that is unknown or cannot hold its value. */
export function encode(schema: DescMessage, fields: object): Buffer {
  const encoded = toBinary(schema, create(schema, checkMessage(schema, schema.name, fields)));
  return Buffer.from(encoded.buffer, encoded.byteOffset, encoded.length);
}

function checkMessage(schema: DescMessage, name: string, fields: unknown): Fields {
  if (typeof fields !== "object" || fields === null) throw invalid(name, fields, "an object");
  const result: Fields = {};
  for (const key in fields) {
    const value = (fields as Fields)[key];
    if (value === undefined || key.startsWith("$")) continue;
    const field = schema.field[key];
    if (field) {
      result[key] = checkField(field, value);
    } else if (schema.oneofs.some((oneof) => oneof.localName === key)) {
      const chosen = value as { case: string; value: unknown };
      result[key] = { case: chosen.case, value: checkField(present(schema.field[chosen.case]), chosen.value) };
    } else {
      throw new SynodError("INVALID", `unknown option "${key}": use ${Object.keys(schema.field).join(", ")}`);
    }
  }
  return result;
}

function checkField(field: DescField, value: unknown): unknown {
  if (field.fieldKind === "map") return value;
  if (field.fieldKind !== "list") return checkValue(field, value);
  if (!Array.isArray(value)) throw invalid(field.localName, value, "an array");
  return value.map((element) => checkValue(field, element));
}

function checkValue(field: DescField, value: unknown): unknown {
  const name = field.localName;
  if (field.message) return checkMessage(field.message, name, value);
  if (field.enum) {
    const found = field.enum.values.find((known) => known.number === value || camelCase(known.localName) === value);
    if (found) return found.number;
    throw invalid(name, value, field.enum.values.map((known) => `"${camelCase(known.localName)}"`).join(", "));
  }
  switch (field.scalar) {
    case ScalarType.STRING:
      if (isText(value)) return value;
      throw invalid(name, value, "a well-formed string");
    case ScalarType.BYTES:
      if (value instanceof Uint8Array) return value;
      if (isText(value)) return Buffer.from(value);
      throw invalid(name, value, "a well-formed string or a Uint8Array");
    case ScalarType.BOOL:
      if (typeof value === "boolean") return value;
      throw invalid(name, value, "true or false");
    case ScalarType.DOUBLE:
      if (typeof value === "number") return value;
      throw invalid(name, value, "a number");
    case ScalarType.UINT32:
      return Number(checkInteger(name, value, UNSIGNED_32));
    case ScalarType.UINT64:
    case ScalarType.FIXED64:
      return checkInteger(name, value, UNSIGNED_64);
    default:
      return checkInteger(name, value, SIGNED_64);
  }
}

function checkInteger(name: string, value: unknown, [min, max]: readonly [bigint, bigint]): bigint {
  const exact = Number.isSafeInteger(value) ? BigInt(value as number) : value;
  if (typeof exact === "bigint" && exact >= min && exact <= max) return exact;
  throw invalid(
    name,
    value,
    `a whole number from ${min} to ${max}${max > 2 ** 53 ? ", as a bigint from 2^53 on" : ""}`,
  );
}
