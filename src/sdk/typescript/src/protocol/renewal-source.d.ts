/** The code of renewal-thread.ts with all its imports. A string, so that it stays intact in the bundle of a program. */
export declare const source: string;
